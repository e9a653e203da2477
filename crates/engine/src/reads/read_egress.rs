//! Reads of egress settings: for operators, for placement, and for runners.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use bessemer_model::egress::{
    AddressMove, AddressMoves, EgressNeed, EgressOwner, EgressPlan, EgressReport, EgressRules,
    EgressSource, ProjectPlan, Provider, Unsuitable,
};
use bessemer_model::work::Capabilities;
use bessemer_model::{ProjectId, QueueName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::read_push;
use crate::read_work::{Page, each};
use crate::tables::egress::{self, ProjectEgress, REGISTRY_KEY, Registry};
use crate::tables::queue::StoreOwner;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::{number_at, push, read};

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

/// A project that has a source or destination rules.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectEgressView {
    pub number: u64,
    pub id: ProjectId,
    pub source: EgressSource,
    pub rules: EgressRules,
    pub need: EgressNeed,
    /// Of its addresses.
    pub moves: BTreeMap<Ipv4Addr, AddressMove>,
}

impl ProjectEgressView {
    /// As `EgressNeed::fit`, for a task that is not assigned yet.
    pub fn admit(
        &self,
        runner: &RunnerId,
        capabilities: Option<&Capabilities>,
    ) -> Result<Option<Ipv4Addr>, Unsuitable> {
        let address = self.need.fit(capabilities)?;
        let is_moving = self.moves.values().any(|one| one.from == *runner);
        if is_moving { Err(Unsuitable::Moving) } else { Ok(address) }
    }
}

/// The work of the projects that use an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AddressUse {
    /// The given runner has one of their tasks.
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

/// By project number. `None` for a project without egress settings.
pub fn project(view: &dyn KvRead, number: u64) -> Result<Option<ProjectEgressView>, Fault> {
    let Some(row) = read_project(view, number)? else { return Ok(None) };
    Ok(Some(project_view(&read_registry(view)?, number, row)))
}

/// The group's existing projects that have egress settings, by ascending number.
pub fn projects(view: &dyn KvRead) -> Result<Vec<ProjectEgressView>, Fault> {
    let registry = read_registry(view)?;
    let rows = read_projects(view)?.into_iter().filter(|(_, row)| row.deleted_at.is_none());
    Ok(rows.map(|(number, row)| project_view(&registry, number, row)).collect())
}

/// What the runner reported last; `None` if it is lost or reports nothing.
pub fn report(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<EgressReport>, Fault> {
    Ok(capabilities(view, runner)?.and_then(|capabilities| capabilities.egress))
}

/// The runner's plan, unless its newest report is of the present revision, or it has none.
pub fn plan(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<EgressPlan>, Fault> {
    let Some(report) = report(view, runner)? else { return Ok(None) };
    let registry = read_registry(view)?;
    if report.revision == registry.revision {
        return Ok(None);
    }
    let holds = report.addresses.iter().filter(|declared| {
        registry.addresses.get(&declared.public).is_some_and(|entry| {
            entry.owner.is_some()
                && (declared.provider == Provider::External || entry.is_held_by(runner))
        })
    });
    let projects = read_projects(view)?.into_iter().map(|(number, row)| {
        (number, ProjectPlan { addresses: row.addresses(&registry), id: row.id, rules: row.rules })
    });
    Ok(Some(EgressPlan {
        revision: registry.revision,
        holds: holds.map(|declared| declared.public).collect(),
        verify_round: registry.verify_round,
        projects: projects.collect(),
    }))
}

/// Whether the runner must give back the project's tasks; see `EgressNeed::evicts`.
pub(crate) fn evicts(view: &dyn KvRead, runner: &RunnerId, project: u64) -> Result<bool, Fault> {
    let Some(row) = read_project(view, project)? else { return Ok(false) };
    let registry = read_registry(view)?;
    let need = project_view(&registry, project, row).need;
    Ok(need.evicts(capabilities(view, runner)?.as_ref(), registry.revision))
}

/// Whether the runner could not start a task of the project now. Unlike `evicts`, this also holds
/// while its report is outdated.
pub(crate) fn excludes(view: &dyn KvRead, runner: &RunnerId, number: u64) -> Result<bool, Fault> {
    let Some(settings) = project(view, number)? else { return Ok(false) };
    Ok(settings.need.fit(capabilities(view, runner)?.as_ref()).is_err())
}

fn capabilities(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<Capabilities>, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.filter(|row| !row.lost).and_then(|row| row.capabilities))
}

fn project_view(registry: &Registry, number: u64, row: ProjectEgress) -> ProjectEgressView {
    let addresses = row.addresses(registry);
    let assigned = if addresses.is_some() { registry.assigned_revision } else { 0 };
    let revision = row.revision.max(assigned);
    let moves = addresses.iter().flatten();
    let moves = moves.filter_map(|it| Some((*it, registry.moves.by_address.get(it)?.clone())));
    let moves = moves.collect();
    let need = EgressNeed { revision, addresses, has_rules: !row.rules.is_empty() };
    ProjectEgressView { number, id: row.id, source: row.source, rules: row.rules, need, moves }
}

pub(crate) fn read_registry(view: &dyn KvRead) -> Result<Registry, Fault> {
    Ok(read(view, Table::Row, REGISTRY_KEY, Registry::decode)?.unwrap_or_default())
}

pub(crate) fn read_project(view: &dyn KvRead, number: u64) -> Result<Option<ProjectEgress>, Fault> {
    read(view, Table::Row, &egress::project_key(number), ProjectEgress::decode)
}

pub(crate) fn read_projects(view: &dyn KvRead) -> Result<Vec<(u64, ProjectEgress)>, Fault> {
    let mut rows = Vec::new();
    let decode = |key: &[u8], value: &[u8]| Ok((number_at(key, 1)?, ProjectEgress::decode(value)?));
    each(view, Table::Row, egress::PROJECTS, &Page::first(usize::MAX), &mut |key, value| {
        rows.push(decode(key, value));
    })?;
    rows.into_iter().collect()
}
