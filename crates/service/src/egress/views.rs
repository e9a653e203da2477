//! Shows the egress settings of a project, and of the cluster.
//!
//! Invariant: which addresses are listed depends only on assignments, never on runners.

use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::egress::{EgressOwner, EgressRules, EgressSource};
use bessemer_model::{ProjectId, RunnerId};

use super::listed;
use super::snapshot::{EgressAddressView, Snapshot, fault, is_broken};
use super::workers::EgressWorker;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// Problems in one listing; further ones are left out.
const PROBLEMS_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ProjectEgress {
    pub source: EgressSource,
    /// Ascending.
    pub addresses: Vec<EgressAddressView>,
    pub rules: EgressRules,
    /// Connections that the live runners and workers have denied since each started.
    pub denied: u64,
    /// By name.
    pub workers: Vec<EgressWorker>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterEgress {
    /// Ascending.
    pub addresses: Vec<EgressAddressView>,
    /// Also those without an address that a project still uses.
    pub sets: BTreeMap<Box<str>, EgressSetView>,
    /// By id.
    pub projects: Vec<EgressProjectSummary>,
    /// Addresses that are not assigned, with the live runners that declare them.
    pub unassigned: BTreeMap<Ipv4Addr, Vec<RunnerId>>,
    /// By runner.
    pub problems: Vec<EgressProblem>,
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EgressSetView {
    pub addresses: Vec<Ipv4Addr>,
    pub projects: Vec<ProjectId>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressProjectSummary {
    pub id: ProjectId,
    pub source: EgressSource,
    pub addresses: Vec<Ipv4Addr>,
    pub rules: EgressRules,
    pub denied: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EgressProblem {
    pub runner: RunnerId,
    /// `None` for a problem with the runner's firewall, or of a worker.
    pub address: Option<Ipv4Addr>,
    pub detail: String,
}

impl Service {
    /// For those who may read the whole project. Rejects: `ProjectMissing`.
    pub async fn project_egress(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<ProjectEgress, ServiceError> {
        caller.may_read(project, freshness)?;
        let own = self.egress_snapshot(self.group_number(project), freshness).await?;
        self.require_project(project)?;
        let Some(settings) = own.project(project) else { return Ok(ProjectEgress::default()) };
        let mut addresses = Vec::new();
        if let Some(owner) = settings.source.owner(project) {
            // Group 0 is the first to get an address and the last to lose it.
            let first = self.egress_snapshot(0, freshness).await?;
            let owned = first.assignments.addresses.iter().filter(|one| one.owner == owner);
            addresses.extend(owned.map(|one| first.address_view(one)));
        }
        if caller.may_inspect_cluster().is_err() {
            addresses.iter_mut().for_each(EgressAddressView::hide_runner_text);
        }
        let (source, rules) = (settings.source.clone(), settings.rules.clone());
        let (denied, workers) = (own.denied(settings), own.workers(settings).to_vec());
        Ok(ProjectEgress { source, addresses, rules, denied, workers })
    }

    /// For operators.
    pub async fn cluster_egress(
        &self,
        caller: &Caller,
        freshness: Freshness,
    ) -> Result<ClusterEgress, ServiceError> {
        caller.may_operate()?;
        let groups = self.egress_snapshots(freshness).await?;
        let (first, projects) = (&groups[0], projects(&groups));
        let mut unassigned = BTreeMap::<_, Vec<_>>::new();
        for (runner, report) in first.reports() {
            let declared = report.addresses.iter().map(|declared| declared.public);
            for address in declared.filter(|address| first.owner_of(*address).is_none()) {
                unassigned.entry(address).or_default().push(runner.clone());
            }
        }
        let mut warnings = self.unused_addresses(&groups)?;
        warnings.extend(unfinished(&groups));
        warnings.extend(without_address(&groups, |_| true));
        Ok(ClusterEgress {
            addresses: first.assignments.addresses.iter().map(|a| first.address_view(a)).collect(),
            sets: sets(first, &projects),
            problems: problems(&groups),
            projects,
            unassigned,
            warnings,
        })
    }

    /// A warning for each project that owns addresses and does not use them.
    fn unused_addresses(&self, groups: &[Snapshot]) -> Result<Vec<String>, ServiceError> {
        let mut unused = BTreeMap::<_, Vec<_>>::new();
        for assigned in &groups[0].assignments.addresses {
            let EgressOwner::Project(id) = &assigned.owner else { continue };
            let settings = groups[self.group_number(id)].project(id);
            if settings.is_none_or(|settings| settings.source != EgressSource::Own) {
                unused.entry(id).or_default().push(assigned.address);
            }
        }
        let warning = |(id, addresses): (&ProjectId, Vec<Ipv4Addr>)| {
            let fact = match self.require_project(id) {
                Ok(()) => "does not use the addresses that are assigned to it",
                Err(ServiceError::Rejected(_)) => {
                    "was deleted, and its addresses are still assigned"
                }
                Err(error) => return Err(error),
            };
            Ok(format!(
                "Project {id} {fact}: {}. Release them once no firewall admits them",
                listed(addresses)
            ))
        };
        unused.into_iter().map(warning).collect()
    }
}

fn projects(groups: &[Snapshot]) -> Vec<EgressProjectSummary> {
    let mut all = Vec::new();
    for group in groups {
        all.extend(group.projects.iter().map(|project| {
            let owner = project.source.owner(&project.id);
            EgressProjectSummary {
                id: project.id.clone(),
                source: project.source.clone(),
                addresses: owner.map(|owner| groups[0].addresses_of(&owner)).unwrap_or_default(),
                rules: project.rules.clone(),
                denied: group.denied(project),
            }
        }));
    }
    all.sort_by(|one, other| one.id.cmp(&other.id));
    all
}

fn sets(first: &Snapshot, projects: &[EgressProjectSummary]) -> BTreeMap<Box<str>, EgressSetView> {
    let mut sets = BTreeMap::<_, EgressSetView>::new();
    for assigned in &first.assignments.addresses {
        if let EgressOwner::Set(name) = &assigned.owner {
            sets.entry(name.clone()).or_default().addresses.push(assigned.address);
        }
    }
    for project in projects {
        if let EgressSource::Set(name) = &project.source {
            sets.entry(name.clone()).or_default().projects.push(project.id.clone());
        }
    }
    sets
}

/// A machine reports to every group, mostly the same.
fn problems(groups: &[Snapshot]) -> Vec<EgressProblem> {
    let mut all = BTreeSet::new();
    for (runner, report) in groups.iter().flat_map(Snapshot::reports) {
        if !report.problem.is_empty() {
            let detail = report.problem.to_string();
            all.insert(EgressProblem { runner: runner.clone(), address: None, detail });
        }
    }
    for (runner, report) in groups[0].reports() {
        let broken = report.addresses.iter().filter(|declared| is_broken(declared));
        all.extend(broken.map(|declared| EgressProblem {
            runner: runner.clone(),
            address: Some(declared.public),
            detail: fault(declared),
        }));
    }
    for group in groups {
        let workers = group.projects.iter().flat_map(|project| group.workers(project));
        all.extend(workers.filter_map(|worker| {
            let detail = worker.problem.clone()?;
            Some(EgressProblem { runner: worker.id.clone(), address: None, detail })
        }));
    }
    all.into_iter().take(PROBLEMS_MAX).collect()
}

/// A warning if the groups' copies of the assignments differ.
fn unfinished(groups: &[Snapshot]) -> Option<String> {
    let known = groups.iter().flat_map(|group| &group.assignments.addresses);
    let mut differing: BTreeSet<Ipv4Addr> = known.map(|assigned| assigned.address).collect();
    differing.retain(|address| {
        groups.iter().any(|group| group.owner_of(*address) != groups[0].owner_of(*address))
    });
    (!differing.is_empty()).then(|| {
        format!(
            "A change of {} has not reached every Raft group. If it failed, repeat it",
            listed(differing)
        )
    })
}

/// A warning about the projects that have no address, among those whose owner is `concerned`.
pub(super) fn without_address(
    groups: &[Snapshot],
    concerned: impl Fn(&EgressOwner) -> bool,
) -> Option<String> {
    let is_left =
        |owner: EgressOwner| concerned(&owner) && groups[0].addresses_of(&owner).is_empty();
    let projects = groups.iter().flat_map(|group| &group.projects);
    let left = projects.filter(|project| project.source.owner(&project.id).is_some_and(is_left));
    let ids: BTreeSet<&ProjectId> = left.map(|project| &project.id).collect();
    let subject = match ids.len() {
        0 => return None,
        1 => format!("Project {} has no egress address, so its", listed(ids)),
        _ => format!("Projects {} have no egress address, so their", listed(ids)),
    };
    Some(format!(
        "{subject} tasks and push deliveries wait. Assign one, or return to the hosts' addresses \
         with `bessemer egress release --all --project PROJECT`"
    ))
}
