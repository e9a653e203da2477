//! Reads of egress settings: for operators, for placement, and for runners.

use core::net::Ipv4Addr;

use bessemer_model::egress::{
    AddressMoves, EgressOwner, EgressPlan, EgressReport, ProjectPlan, Provider,
};
use bessemer_model::{QueueName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

pub use crate::egress::lookup::{ProjectEgressView, project, report};
use crate::egress::lookup::{
    capabilities, project_view, read_project, read_projects, read_registry,
};
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::queries::{read_push, read_workers};
use crate::tables::egress::Registry;
use crate::tables::queue::StoreOwner;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::{push, read};

/// The addresses that a group knows. Those of group 0 are the cluster's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignments {
    /// As `EgressPlan::revision`.
    pub revision: u64,
    pub verify_round: u64,
    /// Ascending.
    pub addresses: Vec<AssignedAddress>,
    pub moves: AddressMoves,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AssignedAddress {
    pub address: Ipv4Addr,
    pub owner: EgressOwner,
    /// The last runner that was chosen, which may be lost by now. `None` for an external address.
    pub holder: Option<RunnerId>,
}

/// The work of the projects that use an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AddressUse {
    /// The given runner has one of their tasks, or a worker that uses the address has a task.
    pub has_tasks: bool,
    /// They have a subscriber outside its queue's project.
    pub has_subscribers: bool,
    /// Some node has leased one of their deliveries.
    pub has_pushes_in_flight: bool,
}

/// Adds this group's projects to `found`. Reads all of their push queues.
pub fn add_use(
    view: &dyn KvRead,
    address: Ipv4Addr,
    runner: &RunnerId,
    found: &mut AddressUse,
) -> Result<(), Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?.unwrap_or_default();
    for project in projects(view)? {
        if !project.need.addresses.is_some_and(|own| own.contains(&address)) {
            continue;
        }
        found.has_tasks |= row.tasks.contains_key(&project.number);
        for worker in read_workers::of_project(view, project.number)? {
            let report = worker.capabilities.as_ref().and_then(|known| known.egress.as_ref());
            found.has_tasks |=
                worker.used > 0 && report.is_some_and(|it| it.address(address).is_some());
        }
        let (prefix, mut queues) =
            (push::listed_key(project.number, &QueueName::new("")), Vec::new());
        each(view, Table::Index, &prefix, &Page::first(usize::MAX), &mut |_, value| {
            queues.push(StoreOwner::decode(value));
        })?;
        for owner in queues {
            let subscribers = read_push::subscribers(view, &project.id, &owner?.queue)?;
            for one in subscribers.unwrap_or_default() {
                found.has_subscribers |= one.subscriber.local.is_none();
                found.has_pushes_in_flight |= one.in_flight > 0;
            }
        }
    }
    Ok(())
}

pub fn assignments(view: &dyn KvRead) -> Result<Assignments, Fault> {
    let Registry { revision, verify_round, addresses, moves, .. } = read_registry(view)?;
    let addresses = addresses.into_iter().filter_map(|(address, entry)| {
        Some(AssignedAddress { address, owner: entry.owner?, holder: entry.holder })
    });
    Ok(Assignments { revision, verify_round, addresses: addresses.collect(), moves })
}

/// The group's existing projects that have egress settings, by ascending number.
pub fn projects(view: &dyn KvRead) -> Result<Vec<ProjectEgressView>, Fault> {
    let registry = read_registry(view)?;
    let rows = read_projects(view)?.into_iter().filter(|(_, row)| row.deleted_at.is_none());
    Ok(rows.map(|(number, row)| project_view(&registry, number, row)).collect())
}

/// The runner's plan, unless its newest report is of the present revision, or it has none. A
/// worker's plan has only its own project.
pub fn plan(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<EgressPlan>, Fault> {
    let Some(report) = report(view, runner)? else { return Ok(None) };
    let registry = read_registry(view)?;
    if report.revision == registry.revision {
        return Ok(None);
    }
    let (declared, projects) = match runner.as_worker() {
        Some((own, _)) => (&[][..], Vec::from_iter(read_project(view, own)?.map(|row| (own, row)))),
        None => (&report.addresses[..], read_projects(view)?),
    };
    let holds = declared.iter().filter(|declared| {
        registry.addresses.get(&declared.public).is_some_and(|entry| {
            entry.owner.is_some()
                && (declared.provider == Provider::External || entry.is_held_by(runner))
        })
    });
    let projects = projects.into_iter().map(|(number, row)| {
        (number, ProjectPlan { addresses: row.addresses(&registry), id: row.id, rules: row.rules })
    });
    Ok(Some(EgressPlan {
        revision: registry.revision,
        holds: holds.map(|declared| declared.public).collect(),
        verify_round: registry.verify_round,
        projects: projects.collect(),
    }))
}

/// The report of a live runner, whether it is drained, and whether it is stopping.
pub fn standing(
    view: &dyn KvRead,
    runner: &RunnerId,
) -> Result<Option<(EgressReport, bool, bool)>, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.filter(|row| !row.lost).and_then(|row| {
        let is_stopping = row.is_stopping();
        Some((row.capabilities?.egress?, row.drained, is_stopping))
    }))
}

/// Whether the runner must give back the project's tasks; see `EgressNeed::evicts`.
pub(crate) fn evicts(view: &dyn KvRead, runner: &RunnerId, project: u64) -> Result<bool, Fault> {
    let Some(row) = read_project(view, project)? else { return Ok(false) };
    let registry = read_registry(view)?;
    let need = project_view(&registry, project, row).need;
    Ok(need.evicts(capabilities(view, runner)?.as_ref(), registry.revision))
}
