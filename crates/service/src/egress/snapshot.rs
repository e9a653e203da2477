//! One group's egress state at one moment, and what its runners' reports say about an address.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use bessemer_engine::read_egress::{self, AssignedAddress, Assignments, ProjectEgressView};
use bessemer_engine::read_work::{self, RunnerView};
use bessemer_engine::{Fault, read_workers};
use bessemer_model::egress::{
    AddressReport, AddressState, EgressOwner, EgressReport, Provider, Verdict, Verification,
};
use bessemer_model::{ProjectId, RunnerId};
use bessemer_seam::kv::KvRead;

use super::workers::EgressWorker;
use crate::failure::ServiceError;
use crate::groups::group_of;
use crate::service::{Freshness, Service};

/// The state of an address in the cluster, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EgressStatus {
    Ready,
    Claiming,
    Unheld,
    Failed,
    Mismatch,
}

/// An assigned address with what live runners report about it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressAddressView {
    pub address: Ipv4Addr,
    pub owner: EgressOwner,
    pub status: EgressStatus,
    /// Of several holders, the one in the worst state.
    pub holder: Option<RunnerId>,
    pub holders: Vec<RunnerId>,
    pub standbys: Vec<RunnerId>,
    /// The target of a planned move.
    pub moving_to: Option<RunnerId>,
    pub local: Option<Ipv4Addr>,
    pub provider: Option<Provider>,
    pub detail: String,
    /// The worst of the holders' newest.
    pub verification: Option<Verification>,
}

impl EgressAddressView {
    /// For callers other than operators: a runner's errors may name hosts or other projects.
    pub(super) fn hide_runner_text(&mut self) {
        const HIDDEN: &str = "An operator can see the reason with `bessemer egress list`";
        if self.status != EgressStatus::Unheld && !self.detail.is_empty() {
            self.detail = HIDDEN.to_owned();
        }
        if let Some(Verification { verdict: Verdict::Inconclusive { why }, .. }) =
            &mut self.verification
        {
            *why = HIDDEN.into();
        }
    }
}

/// What a runner reports about an address.
pub(super) type Declared<'a> = (&'a RunnerId, &'a AddressReport);

pub(super) struct Snapshot {
    pub assignments: Assignments,
    pub projects: Vec<ProjectEgressView>,
    /// The live ones, by name.
    pub runners: Vec<RunnerView>,
    /// The live workers of each of `projects`, by its number.
    workers: BTreeMap<u64, Vec<EgressWorker>>,
}

impl Snapshot {
    pub fn read(rows: &dyn KvRead) -> Result<Snapshot, Fault> {
        let mut runners = read_work::runners(rows)?;
        runners.retain(|runner| !runner.lost);
        let (assignments, projects) =
            (read_egress::assignments(rows)?, read_egress::projects(rows)?);
        let mut workers = BTreeMap::new();
        for project in &projects {
            let own = read_workers::of_project(rows, project.number)?;
            let staying = own.iter().filter(|it| it.slots > 0 || it.used > 0 || !is_stopping(it));
            workers.insert(project.number, staying.map(EgressWorker::of).collect());
        }
        Ok(Snapshot { assignments, projects, runners, workers })
    }

    /// The live workers of one of this group's projects, by name.
    pub fn workers(&self, project: &ProjectEgressView) -> &[EgressWorker] {
        self.workers.get(&project.number).map_or(&[], Vec::as_slice)
    }

    /// `None` for a project without egress settings.
    pub fn project(&self, id: &ProjectId) -> Option<&ProjectEgressView> {
        self.projects.iter().find(|project| project.id == *id)
    }

    pub fn owner_of(&self, address: Ipv4Addr) -> Option<&EgressOwner> {
        let mut all = self.assignments.addresses.iter();
        all.find(|assigned| assigned.address == address).map(|assigned| &assigned.owner)
    }

    /// Ascending.
    pub fn addresses_of(&self, owner: &EgressOwner) -> Vec<Ipv4Addr> {
        let owned = self.assignments.addresses.iter().filter(|assigned| assigned.owner == *owner);
        owned.map(|assigned| assigned.address).collect()
    }

    pub fn reports(&self) -> impl Iterator<Item = (&RunnerId, &EgressReport)> {
        let runners = self.runners.iter();
        runners
            .filter_map(|runner| Some((&runner.id, runner.capabilities.as_ref()?.egress.as_ref()?)))
    }

    pub fn declaring(&self, address: Ipv4Addr) -> impl Iterator<Item = Declared<'_>> {
        self.reports().filter_map(move |(runner, report)| Some((runner, report.address(address)?)))
    }

    /// Connections of one of this group's projects that live runners and workers have denied.
    pub fn denied(&self, project: &ProjectEgressView) -> u64 {
        let counts = self.reports().flat_map(|(_, report)| &report.denied);
        let own = counts.filter(|(number, _)| *number == project.number);
        let workers = self.workers(project).iter().map(|worker| worker.denied);
        own.map(|(_, count)| *count).chain(workers).fold(0, u64::saturating_add)
    }

    /// Call it on group 0, which alone chooses holders.
    pub fn address_view(&self, assigned: &AssignedAddress) -> EgressAddressView {
        let (holders, others): (Vec<_>, Vec<_>) =
            self.declaring(assigned.address).partition(|declared| holds(assigned, declared));
        let (standbys, broken): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|(_, report)| !is_broken(report));
        // A runner that cannot use an address is not chosen, but its report explains the gap.
        let shown = if holders.is_empty() { &broken } else { &holders };
        let worst = shown.iter().rev().max_by_key(|(_, report)| status(report));
        let detail = match worst {
            Some((runner, report)) if holders.is_empty() => format!("{runner}: {}", fault(report)),
            Some((runner, report)) => {
                let own = self.reports().find(|(known, _)| known == runner);
                match own.map_or("", |(_, own)| &own.problem) {
                    problem if problem.is_empty() || is_broken(report) => report.detail.to_string(),
                    problem => format!("Its holder runs no tasks: {problem}"),
                }
            }
            None if standbys.is_empty() => "No live runner declares it in egress_addresses".into(),
            None => "A standby is about to take it over".into(),
        };
        let verifications = shown.iter().filter_map(|(_, report)| report.verification.as_ref());
        let holder = worst.filter(|_| !holders.is_empty());
        let moving = self.assignments.moves.by_address.get(&assigned.address);
        let moving = moving.filter(|one| assigned.holder.as_ref() == Some(&one.from));
        let names = |all: &[Declared]| all.iter().map(|(runner, _)| (*runner).clone()).collect();
        EgressAddressView {
            address: assigned.address,
            owner: assigned.owner.clone(),
            status: worst.map_or(EgressStatus::Unheld, |(_, report)| status(report)),
            holder: holder.map(|(runner, _)| (*runner).clone()),
            holders: names(&holders),
            standbys: names(&standbys),
            moving_to: moving.map(|one| one.to.clone()),
            local: holder.and_then(|(_, report)| report.local),
            provider: worst.or(standbys.first()).map(|(_, report)| report.provider),
            detail,
            verification: verifications.max_by_key(|one| (severity(&one.verdict), one.at)).cloned(),
        }
    }
}

/// All assigned addresses in ascending order. `rows` must be those of group 0.
pub(crate) fn assigned_addresses(rows: &dyn KvRead) -> Result<Vec<EgressAddressView>, Fault> {
    // Most clusters have no address, and need not read their runners.
    if read_egress::assignments(rows)?.addresses.is_empty() {
        return Ok(Vec::new());
    }
    let snapshot = Snapshot::read(rows)?;
    Ok(snapshot.assignments.addresses.iter().map(|one| snapshot.address_view(one)).collect())
}

fn is_stopping(worker: &RunnerView) -> bool {
    worker.capabilities.as_ref().is_some_and(|known| known.stopping)
}

pub(super) fn holds(assigned: &AssignedAddress, (runner, report): &Declared) -> bool {
    report.provider == Provider::External || assigned.holder.as_ref() == Some(*runner)
}

pub(super) fn is_broken(report: &AddressReport) -> bool {
    matches!(report.state, AddressState::Mismatch | AddressState::Failed)
}

/// Why a runner cannot use an address.
pub(super) fn fault(report: &AddressReport) -> String {
    match (&*report.detail, report.verification.as_ref().map(|one| &one.verdict)) {
        ("", Some(Verdict::Mismatch { seen })) => format!("The echo server saw {seen}"),
        ("", _) => "The runner cannot use the address; see its log".into(),
        (detail, _) => detail.into(),
    }
}

fn status(report: &AddressReport) -> EgressStatus {
    match report.state {
        AddressState::Ready => EgressStatus::Ready,
        // A new holder reports `Standby` until it gets its plan.
        AddressState::Standby | AddressState::Claiming => EgressStatus::Claiming,
        AddressState::Failed => EgressStatus::Failed,
        AddressState::Mismatch => EgressStatus::Mismatch,
    }
}

fn severity(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Match => 0,
        Verdict::Inconclusive { .. } => 1,
        Verdict::Mismatch { .. } => 2,
    }
}

impl Service {
    /// Of the group with this number.
    pub(super) async fn egress_snapshot(
        &self,
        group: usize,
        freshness: Freshness,
    ) -> Result<Snapshot, ServiceError> {
        let group = &self.groups.all()[group];
        self.catch_up(group, freshness).await?;
        Ok(group.consensus.find(Snapshot::read)?)
    }

    /// Of every group, by number.
    pub(super) async fn egress_snapshots(
        &self,
        freshness: Freshness,
    ) -> Result<Vec<Snapshot>, ServiceError> {
        let mut all = Vec::new();
        for group in 0..self.group_count() {
            all.push(self.egress_snapshot(group, freshness).await?);
        }
        Ok(all)
    }

    pub(super) fn group_number(&self, project: &ProjectId) -> usize {
        group_of(project, self.group_count())
    }

    /// Rejects with `ProjectMissing`, by this node's state. Catch up first.
    pub(super) fn require_project(&self, project: &ProjectId) -> Result<(), ServiceError> {
        self.look(project, |rows| self.project_exists(rows, project))
    }
}
