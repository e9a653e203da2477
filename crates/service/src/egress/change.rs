//! Validates an operator's change against every group, and turns it into commands.
//!
//! Invariants: a request that fails validation proposes nothing. After each command of a change,
//! a project uses its previous addresses, its new ones, or none, so a change can stop anywhere and
//! be repeated.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;

use bessemer_model::egress::{
    EgressOwner, EgressRules, EgressSource, check_address, check_set_name,
};
use bessemer_model::limits::EGRESS_ADDRESSES_MAX;
use bessemer_model::{AuditClass, Command, EgressCommand, Outcome, ProjectId, Rejection};

use super::apply::{EgressChanged, Step};
use super::hints::blocked_reason;
use super::listed;
use super::snapshot::Snapshot;
use super::views::without_address;
use super::workers::Affected;
use crate::audit::{Change, cluster};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// Needs at least two of `project`, `set` and `addresses`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AssignEgress {
    /// Gets the addresses, or uses `set`.
    pub project: Option<ProjectId>,
    /// Gets the addresses.
    pub set: Option<Box<str>>,
    pub addresses: BTreeSet<Ipv4Addr>,
    /// The project leaves its set, and its other addresses are released.
    pub replace: bool,
    /// The project gets its first addresses even if its running workers could not use them.
    pub force: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReleaseEgress {
    /// With `project`, each must be its own.
    Addresses { addresses: BTreeSet<Ipv4Addr>, project: Option<ProjectId> },
    /// Returns the project to the hosts' addresses. It may have been deleted.
    All(ProjectId),
}

/// A validated change.
#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    /// As for `propose_steps`.
    undo: Option<Step>,
    released: Vec<Ipv4Addr>,
    warnings: Vec<String>,
    affected: Affected,
}

impl Service {
    /// For operators. Rejects: `SettingInvalid`, `ProjectMissing`, `EgressAddressTaken`,
    /// `EgressSetMissing`.
    pub async fn assign_egress(
        &self,
        caller: &Caller,
        asked: AssignEgress,
    ) -> Result<EgressChanged, ServiceError> {
        caller.may_operate()?;
        let before = self.egress_snapshots(Freshness::Current).await?;
        let target = asked.set.as_deref().unwrap_or_default();
        let change = Change::new(AuditClass::Cluster, "assign_egress", target)
            .with("replace", asked.replace.then_some(true))
            .with_list("addresses", &asked.addresses);
        let project = asked.project.clone().unwrap_or_else(cluster);
        let planned = match self.check_settled(&before, &asked.addresses).await {
            Ok(()) => self.plan_assignment(&before, &asked),
            Err(error) => Err(error),
        };
        let (owner, plan) = self.audit_if_rejected(caller, &project, &change, planned).await?;
        let change = change.with_list("released", &plan.released);
        self.audited_in(&project, caller, change, self.propose_steps(plan.steps, plan.undo))
            .await?;

        let (after, pending) = self.await_runners().await?;
        let (addresses, mut warnings) = (after[0].addresses_of(&owner), plan.warnings);
        let is_undeclared = |address: &&Ipv4Addr| after[0].declaring(**address).next().is_none();
        let undeclared: Vec<&Ipv4Addr> = addresses.iter().filter(is_undeclared).collect();
        if !undeclared.is_empty() {
            warnings.push(format!(
                "No live runner declares {}. Add each to the egress_addresses of a node or runner; \
                 tasks wait until one holds an address of {owner}",
                listed(&undeclared)
            ));
        }
        if undeclared.len() < addresses.len() {
            warnings.extend(blocked_reason(&after[self.group_number(&project)], &project));
        }
        let (released, restarting) = (plan.released, plan.affected.restarting);
        Ok(EgressChanged { addresses, released, pending, warnings, restarting })
    }

    /// A machine applies each group's plan separately. While one of them is outdated, it may still
    /// use a released address for the previous owner.
    async fn check_settled(
        &self,
        groups: &[Snapshot],
        addresses: &BTreeSet<Ipv4Addr>,
    ) -> Result<(), ServiceError> {
        let free = || addresses.iter().filter(|address| groups[0].owner_of(**address).is_none());
        let lagging = |groups: &[Snapshot], revisions: &[u64]| {
            groups.iter().zip(revisions).find_map(|(group, revision)| {
                let mut behind = group.reports().filter(|(_, report)| report.revision < *revision);
                let found =
                    behind.find(|(_, report)| free().any(|it| report.address(*it).is_some()));
                found.map(|(runner, _)| runner.clone())
            })
        };
        let revisions: Vec<u64> = groups.iter().map(|group| group.assignments.revision).collect();
        if groups.len() == 1 || lagging(groups, &revisions).is_none() {
            return Ok(());
        }
        let Some(runner) = lagging(&self.await_runners().await?.0, &revisions) else {
            return Ok(());
        };
        Err(Rejection::setting(format!(
            "Runner {runner} may still use one of these addresses for its previous owner. Retry \
             when it has caught up, or its lease has expired"
        ))
        .into())
    }

    fn plan_assignment(
        &self,
        groups: &[Snapshot],
        asked: &AssignEgress,
    ) -> Result<(EgressOwner, Plan), ServiceError> {
        let owner = owner_of(asked)?;
        if let Some(project) = &asked.project {
            self.require_project(project)?;
        }
        check_free(groups, &owner, &asked.addresses)?;
        let addresses = Vec::from_iter(asked.addresses.iter().copied());
        let mut plan = Plan::default();
        if !addresses.is_empty() {
            let command = EgressCommand::Assign { owner: owner.clone(), addresses };
            plan.steps.extend((0..groups.len()).map(|group| Step::of_cluster(group, &command)));
        }
        let Some(project) = &asked.project else { return Ok((owner, plan)) };

        let group = self.group_number(project);
        if let Some(set) = &asked.set
            && asked.addresses.is_empty()
            && groups[group].addresses_of(&owner).is_empty()
        {
            return Err(Rejection::EgressSetMissing { set: set.clone() }.into());
        }
        let (old, replace) = (source_of(&groups[group], project), asked.replace);
        let source = asked.set.clone().map_or(EgressSource::Own, EgressSource::Set);
        if !replace {
            old.check_change(&source)?;
        }
        if old == EgressSource::Host {
            plan.affected = self.affected_workers(project)?;
            let all = groups[0].addresses_of(&owner).into_iter().chain(asked.addresses.clone());
            if !asked.force {
                plan.affected.check(&groups[0], &all.collect())?;
            }
        }
        let mut others = own_addresses(groups, project);
        others.retain(|address| !asked.addresses.contains(address));
        if source != old {
            if source == EgressSource::Own && !replace && !others.is_empty() {
                plan.warnings.push(format!(
                    "Project {project} now also uses {}, which stayed assigned to its id. Release \
                     what it should not use",
                    listed(&others)
                ));
            }
            // `Own` comes first, so that no task starts from a host's address once the project has
            // one. A set must exist before a project can use it.
            let place = if source == EgressSource::Own { 0 } else { plan.steps.len() };
            if source == EgressSource::Own {
                let command = EgressCommand::SetSource { source: old, replace: true };
                plan.undo = Some(Step { group, project: project.clone(), command });
            }
            let command = EgressCommand::SetSource { source, replace };
            plan.steps.insert(place, Step { group, project: project.clone(), command });
        }
        if replace {
            plan.release(groups.len(), others);
        }
        Ok((owner, plan))
    }

    /// For operators. Rejects: `SettingInvalid`, `ProjectMissing`, `EgressAddressMissing`.
    pub async fn release_egress(
        &self,
        caller: &Caller,
        asked: ReleaseEgress,
    ) -> Result<EgressChanged, ServiceError> {
        caller.may_operate()?;
        let before = self.egress_snapshots(Freshness::Current).await?;
        let change = Change::new(AuditClass::Cluster, "release_egress", "");
        let (project, change, planned) = match &asked {
            ReleaseEgress::All(project) => {
                let released = own_addresses(&before, project);
                let change = change.with("all", Some(true)).with_list("addresses", &released);
                (Some(project), change, self.plan_reset(&before, project))
            }
            ReleaseEgress::Addresses { addresses, project } => {
                let planned = self.plan_release(&before, addresses, project.as_ref());
                let project = project.as_ref().or_else(|| sole_project(&before[0], addresses));
                (project, change.with_list("addresses", addresses), planned)
            }
        };
        let project = project.cloned().unwrap_or_else(cluster);
        let Plan { steps, released, .. } =
            self.audit_if_rejected(caller, &project, &change, planned).await?;
        self.audited_in(&project, caller, change, self.propose_steps(steps, None)).await?;

        let (after, pending) = self.await_runners().await?;
        let has_lost = |owner: &EgressOwner| {
            released.iter().any(|one| before[0].owner_of(*one) == Some(owner))
        };
        let warnings = Vec::from_iter(without_address(&after, has_lost));
        Ok(EgressChanged { released, pending, warnings, ..EgressChanged::default() })
    }

    fn plan_release(
        &self,
        groups: &[Snapshot],
        addresses: &BTreeSet<Ipv4Addr>,
        project: Option<&ProjectId>,
    ) -> Result<Plan, ServiceError> {
        if addresses.is_empty() {
            return Err(Rejection::setting("Give the addresses to release, or `all`").into());
        }
        if let Some(project) = project.filter(|project| own_addresses(groups, project).is_empty()) {
            self.require_project(project)?;
        }
        for &address in addresses {
            let owner = groups.iter().find_map(|group| group.owner_of(address));
            let owner = owner.ok_or(Rejection::EgressAddressMissing { address })?;
            if let Some(project) = project
                && *owner != EgressOwner::Project(project.clone())
            {
                return Err(Rejection::setting(format!(
                    "Egress address {address} is assigned to {owner}, not to project {project}. To \
                     release it anyway, name no project"
                ))
                .into());
            }
        }
        let mut plan = Plan::default();
        plan.release(groups.len(), addresses.clone());
        Ok(plan)
    }

    fn plan_reset(&self, groups: &[Snapshot], project: &ProjectId) -> Result<Plan, ServiceError> {
        let (addresses, group) = (own_addresses(groups, project), self.group_number(project));
        if addresses.is_empty() {
            self.require_project(project)?;
        }
        let mut plan = Plan::default();
        plan.release(groups.len(), addresses);
        if source_of(&groups[group], project) != EgressSource::Host {
            let command = EgressCommand::SetSource { source: EgressSource::Host, replace: true };
            plan.steps.push(Step { group, project: project.clone(), command });
        }
        Ok(plan)
    }

    /// Replaces the destination rules. For operators. Rejects: `ProjectMissing`, `SettingInvalid`.
    pub async fn set_egress_rules(
        &self,
        caller: &Caller,
        project: &ProjectId,
        rules: EgressRules,
    ) -> Result<EgressChanged, ServiceError> {
        let has_rules = !rules.is_empty();
        let command = Command::Egress(EgressCommand::SetRules { rules });
        if !matches!(self.propose(caller, project, command, None).await?, Outcome::Done) {
            mismatched("SetRules");
        }
        let affected =
            if has_rules { self.affected_workers(project)? } else { Affected::default() };
        let (after, pending) = self.await_runners().await?;
        let blocked = blocked_reason(&after[self.group_number(project)], project);
        let warnings = Vec::from_iter(blocked);
        let restarting = affected.restarting;
        Ok(EgressChanged { pending, warnings, restarting, ..EgressChanged::default() })
    }
}

impl Plan {
    fn release(&mut self, groups: usize, addresses: BTreeSet<Ipv4Addr>) {
        self.released = addresses.into_iter().collect();
        if !self.released.is_empty() {
            let command = EgressCommand::Release { addresses: self.released.clone() };
            self.steps.extend((0..groups).rev().map(|group| Step::of_cluster(group, &command)));
        }
    }
}

/// Who gets the addresses. Rejects a request that is incomplete.
fn owner_of(asked: &AssignEgress) -> Result<EgressOwner, Rejection> {
    let has_addresses = !asked.addresses.is_empty();
    match (&asked.set, &asked.project) {
        (_, None) if asked.replace => {
            Err(Rejection::setting("`replace` applies to a project's addresses. Name a project"))
        }
        (Some(set), project) if has_addresses || project.is_some() => {
            check_set_name(set).map(|()| EgressOwner::Set(set.clone()))
        }
        (None, Some(project)) if has_addresses => Ok(EgressOwner::Project(project.clone())),
        _ => Err(Rejection::setting(
            "Give addresses with the project or set that gets them, or a set with the project that \
             uses it",
        )),
    }
}

/// Checks every group: overlapping changes can leave an address in a group other than 0.
fn check_free(
    groups: &[Snapshot],
    owner: &EgressOwner,
    addresses: &BTreeSet<Ipv4Addr>,
) -> Result<(), Rejection> {
    for &address in addresses {
        check_address(address)?;
        let mut owners = groups.iter().filter_map(|group| group.owner_of(address));
        if let Some(other) = owners.find(|other| *other != owner) {
            return Err(Rejection::EgressAddressTaken { address, owner: other.clone() });
        }
    }
    let new = addresses.iter().filter(|address| groups[0].owner_of(**address).is_none());
    if groups[0].assignments.addresses.len() + new.count() > EGRESS_ADDRESSES_MAX {
        return Err(Rejection::setting(format!(
            "A cluster has at most {EGRESS_ADDRESSES_MAX} egress addresses. Release some first"
        )));
    }
    Ok(())
}

fn source_of(group: &Snapshot, project: &ProjectId) -> EgressSource {
    group.project(project).map(|settings| settings.source.clone()).unwrap_or_default()
}

/// Those that any group has assigned to `project`, whether or not it uses them.
fn own_addresses(groups: &[Snapshot], project: &ProjectId) -> BTreeSet<Ipv4Addr> {
    let owner = EgressOwner::Project(project.clone());
    groups.iter().flat_map(|group| group.addresses_of(&owner)).collect()
}

/// The project that owns all of `addresses`, so that its audit log shows their release.
fn sole_project<'a>(first: &'a Snapshot, addresses: &BTreeSet<Ipv4Addr>) -> Option<&'a ProjectId> {
    let mut owners = addresses.iter().map(|address| first.owner_of(*address));
    let owner = owners.next()??;
    match owner {
        EgressOwner::Project(id) if owners.all(|other| other == Some(owner)) => Some(id),
        EgressOwner::Project(_) | EgressOwner::Set(_) => None,
    }
}
