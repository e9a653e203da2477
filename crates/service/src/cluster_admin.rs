//! Commands for the whole cluster: upgrade, settings and clock rewind.
//!
//! Not here: membership and status (`cluster.rs`), what the commands change (crate `engine`).
//! Invariant: each is proposed group by group and is idempotent, so repeating a call that failed
//! part-way finishes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bessemer_duties::require_version;
use bessemer_model::{
    AuditClass, ClusterCommand, ClusterState, ClusterVersion, Command, Millis, NodeId, ProjectId,
    Request,
};
use bessemer_seam::health::MemberCheck;

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::race::all;
use crate::service::Service;

/// Log time is rewound only if it is further ahead than this: healthy clocks differ by up to 500 ms.
const REWIND_MS_MIN: i64 = 1_000;

/// The cluster version before and after `upgrade_cluster`. Equal if there was nothing to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Upgraded {
    pub from: ClusterVersion,
    pub to: ClusterVersion,
}

/// The members that prevent an upgrade to version `to`. At least one list is not empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpgradeBlocked {
    pub to: ClusterVersion,
    pub too_old: Vec<NodeId>,
    pub unreachable: Vec<NodeId>,
}

impl fmt::Display for UpgradeBlocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |nodes: &[NodeId]| {
            nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
        };
        write!(f, "Cluster version {} needs the support of every member.", self.to)?;
        if !self.too_old.is_empty() {
            write!(f, " Too old: {}; install the new program and restart.", names(&self.too_old))?;
        }
        if !self.unreachable.is_empty() {
            let nodes = names(&self.unreachable);
            write!(f, " Unreachable: {nodes}; start or remove (`bessemer cluster leave`).")?;
        }
        f.write_str(" Then run `bessemer cluster upgrade` again")
    }
}

impl Service {
    /// Raises every group to the highest cluster version that any member supports, after all
    /// members have confirmed that they support it. Refuses: `UpgradeBlocked`.
    pub async fn upgrade_cluster(&self, caller: &Caller) -> Result<Upgraded, ServiceError> {
        caller.may_operate()?;
        self.catch_up_all().await?;
        let groups = self.groups.all();
        let checks = all(groups.iter().map(|group| group.consensus.check_members()).collect());
        let supported = supported_versions(checks.await.into_iter().flatten());
        let from = self.cluster_version();
        let to = supported.values().flatten().copied().fold(from, Ord::max);
        if to == from {
            return Ok(Upgraded { from, to });
        }
        // A node that joined during the check has confirmed nothing.
        self.catch_up_all().await?;
        let members: BTreeSet<NodeId> =
            self.statuses().flat_map(|status| status.members).map(|member| member.node).collect();
        let mut blocked = UpgradeBlocked { to, too_old: Vec::new(), unreachable: Vec::new() };
        for node in members {
            match supported.get(&node).copied().flatten() {
                None => blocked.unreachable.push(node),
                Some(version) if version < to => blocked.too_old.push(node),
                Some(_) => {}
            }
        }
        if !blocked.too_old.is_empty() || !blocked.unreachable.is_empty() {
            return Err(ServiceError::UpgradeBlocked(blocked));
        }
        // Group 0 first: joins are checked against its version.
        let upgrade = self.propose_to(groups.iter(), || ClusterCommand::Upgrade { to });
        self.audited(caller, Change::new(AuditClass::Cluster, "cluster_upgrade", to), upgrade)
            .await?;
        Ok(Upgraded { from, to })
    }

    /// Refuses with `UpgradeRequired` unless the project's group, or without a project every group, has
    /// at least the `required` version.
    pub async fn require_version(
        &self,
        project: Option<&ProjectId>,
        required: ClusterVersion,
    ) -> Result<(), ServiceError> {
        let own = project.map(|project| std::slice::from_ref(self.groups.of_project(project)));
        for group in own.unwrap_or(self.groups.all()) {
            if group.consensus.cluster().version < required {
                // Boxed, because every request holds this future and few get here.
                let (group, timeout) = (&*group.consensus, self.options.patience);
                Box::pin(require_version(group, &self.runtime, required, timeout)).await?;
            }
        }
        Ok(())
    }

    /// The lowest version of any group, as this node has applied it.
    pub fn cluster_version(&self) -> ClusterVersion {
        let versions = self.groups.all().iter().map(|group| group.consensus.cluster().version);
        versions.min().expect("a cluster has a group")
    }

    /// Changes the settings that are given, and returns the current ones. Linearizable.
    /// Refuses: `TimeOutOfRange`.
    pub async fn configure_cluster(
        &self,
        caller: &Caller,
        lease: Option<Millis>,
    ) -> Result<ClusterState, ServiceError> {
        caller.may_operate()?;
        self.catch_up_all().await?;
        if lease.is_some() {
            // Group 0 last: a setting that it shows is in force in all groups.
            let groups = self.groups.all().iter().rev();
            let configure = self
                .propose_to(groups, || ClusterCommand::Configure { lease, image_fallback: None });
            let change = Change::new(AuditClass::Cluster, "update_settings", "")
                .with("lease_ms", lease.map(|lease| lease.0));
            self.audited(caller, change, configure).await?;
        }
        Ok(self.groups.first().consensus.cluster())
    }

    /// Sets log time back to this node's wall clock, in each group where it is ahead. Returns the
    /// largest step. Refuses: `ClockUnconfirmed`.
    pub async fn rewind_clock(&self, caller: &Caller) -> Result<Millis, ServiceError> {
        caller.may_operate()?;
        self.catch_up_all().await?;
        let checks = self.groups.first().consensus.check_members().await;
        let voters = checks.iter().filter(|member| member.voter).count();
        let agreeing = checks.iter().filter(|member| member.voter && member.clock_agrees).count();
        if agreeing <= voters / 2 {
            return Err(ServiceError::ClockUnconfirmed { agreeing, voters });
        }
        let is_ahead = |group: &&Group| group.consensus.status().log_time_offset.0 > REWIND_MS_MIN;
        let ahead: Vec<&Group> = self.groups.all().iter().filter(is_ahead).collect();
        if ahead.is_empty() {
            return Ok(Millis::ZERO);
        }
        let rewound = |group: &&Group| group.consensus.cluster().rewound.0;
        let before: Vec<u64> = ahead.iter().map(rewound).collect();
        let rewind = || ClusterCommand::RewindClock { to: Millis(self.runtime.wall_ms()) };
        let change = Change::new(AuditClass::Cluster, "rewind_clock", "");
        self.audited(caller, change, self.propose_to(ahead.iter().copied(), rewind)).await?;
        let steps = ahead.iter().map(rewound).zip(before).map(|(now, was)| now.saturating_sub(was));
        Ok(Millis(steps.max().unwrap_or(0)))
    }

    pub(crate) async fn catch_up_all(&self) -> Result<(), ServiceError> {
        let groups = self.groups.all().iter();
        let barriers = groups.map(|group| group.consensus.barrier(self.options.patience));
        Ok(all(barriers.collect()).await.into_iter().collect::<Result<(), _>>()?)
    }

    /// Proposes a command to each of `groups` in turn, and stops at the first error.
    async fn propose_to(
        &self,
        groups: impl Iterator<Item = &Group>,
        command: impl Fn() -> ClusterCommand,
    ) -> Result<(), ServiceError> {
        self.propose_in(groups, || Command::Cluster(command())).await
    }

    /// The same for any command of no project.
    pub(crate) async fn propose_in(
        &self,
        groups: impl Iterator<Item = &Group>,
        command: impl Fn() -> Command,
    ) -> Result<(), ServiceError> {
        for (done, group) in groups.enumerate() {
            let command = command();
            let request =
                Request { project: ProjectId::new(""), retry: None, origin: None, command };
            let outcome = group.consensus.propose(request, self.options.patience).await;
            match outcome.map_err(ServiceError::from) {
                Ok(_) => {}
                // Earlier groups have applied it, so "certainly not applied" would be false.
                Err(ServiceError::NotDone(_)) if done > 0 => return Err(ServiceError::Unknown),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// The highest version of each node; `None` if it did not respond in one of the groups.
fn supported_versions(
    checks: impl Iterator<Item = MemberCheck>,
) -> BTreeMap<NodeId, Option<ClusterVersion>> {
    let mut supported = BTreeMap::new();
    for MemberCheck { node, cluster_version_max, .. } in checks {
        let lowest = supported.entry(node).or_insert(cluster_version_max);
        *lowest = cluster_version_max.min(*lowest);
    }
    supported
}
