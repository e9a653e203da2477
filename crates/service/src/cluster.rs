//! The cluster itself, for its operator: how it is, and who is in it.

use std::time::Duration;

use bessemer_model::{AuditClass, ClusterVersion, NodeId, Rejection};
use bessemer_seam::consensus::{ClusterStatus, Member, MembershipChange, MembershipError};
use bessemer_seam::health::{GroupReport, Health, LogTimeOffset, MemberReport};

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::fleet::Pause;
use crate::groups::Group;
use crate::node_policies::{self, PolicyComparison};
use crate::service::Service;

/// How often is looked whether the other groups have followed a change.
const FOLLOWED_LOOK: Duration = Duration::from_millis(50);
/// A joining node is fed the whole state first; the change is awaited this long.
const MEMBERSHIP_PATIENCE: Duration = Duration::from_secs(60);

/// The state of the cluster, as `cluster status` shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterView {
    /// Each at its number. At least one.
    pub groups: Vec<GroupView>,
    /// Members that lack the active encryption key.
    pub without_key: Vec<NodeId>,
    /// See `Consensus::origin`.
    pub origin: String,
    /// See `Consensus::warnings`.
    pub peer_warnings: Vec<String>,
    /// What is paused in any group.
    pub paused: Pause,
    pub policies: PolicyComparison,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupView {
    /// This node's state. `leader` is `None` while this node has no contact with it.
    pub status: ClusterStatus,
    pub report: GroupReport,
    pub version: ClusterVersion,
}

impl GroupView {
    fn of(group: &Group) -> GroupView {
        let mut status = group.consensus.status();
        status.leader = status.leader.filter(|_| status.health != Health::NoLeader);
        let (report, version) = (group.consensus.report(), group.consensus.cluster().version);
        GroupView { status, report, version }
    }

    /// Each member with its report, in ascending order of id.
    pub fn members(&self) -> impl Iterator<Item = (&Member, &MemberReport)> {
        self.status.members.iter().filter_map(|member| {
            let report = self.report.members.iter().find(|report| report.node == member.node);
            Some((member, report?))
        })
    }
}

impl ClusterView {
    /// This node's health in the first group where it is not healthy.
    pub fn health(&self) -> Health {
        let mut all = self.groups.iter().map(|group| group.status.health);
        all.find(|health| !health.is_healthy()).unwrap_or(Health::Healthy)
    }

    /// The lowest version of any group.
    pub fn version(&self) -> ClusterVersion {
        self.groups.iter().map(|group| group.version).min().expect("a cluster has a group")
    }

    pub fn log_time_offset(&self) -> LogTimeOffset {
        LogTimeOffset::worst(self.groups.iter().map(|group| group.status.log_time_offset))
    }

    /// Conditions that need an operator, each with its remedy.
    pub fn warnings(&self) -> Vec<String> {
        let (health, offset) = (self.health(), self.log_time_offset());
        let unhealthy = (!health.is_healthy()).then(|| health.to_string());
        let keys = (!self.without_key.is_empty()).then(|| {
            let nodes = crate::secrets::node_names(&self.without_key);
            format!("the encryption key is missing on {nodes}; add it to encryption_key_file there")
        });
        let offset = offset.is_excessive().then(|| offset.to_string());
        let paused = |is_paused: bool, what: &str, flag: &str| {
            is_paused.then(|| format!("{what} are paused; run `bessemer cluster resume {flag}`"))
        };
        let tasks = paused(self.paused.tasks, "task starts", "--tasks");
        let pushes = paused(self.paused.pushes, "push deliveries", "--pushes");
        let (required, current) = (ClusterVersion::OLDEST_SERVED, self.version());
        // A new cluster has no version until its first entry is applied.
        let unserved = (current != ClusterVersion::default() && !current.is_served())
            .then(|| Rejection::UpgradeRequired { required, current }.to_string());
        [unhealthy, unserved, offset, keys, tasks, pushes]
            .into_iter()
            .flatten()
            .chain(self.peer_warnings.clone())
            .collect()
    }
}

impl Service {
    /// Never waits, and needs no quorum.
    pub fn cluster_status(&self, caller: &Caller) -> Result<ClusterView, ServiceError> {
        caller.may_inspect_cluster()?;
        let without_key = self.active_keys().next().map(|key| self.members_by_key(key).1);
        let groups = self.groups.all().iter().map(GroupView::of).collect();
        let first = &self.groups.first().consensus;
        let (origin, peer_warnings) = (first.origin(), first.warnings());
        Ok(ClusterView {
            groups,
            without_key: without_key.unwrap_or_default(),
            origin,
            peer_warnings,
            paused: self.paused(),
            policies: node_policies::compare(&first.policies()),
        })
    }

    /// Joins, moves, removes or replaces a node, in all groups, or hands leadership of the first one over.
    /// Refuses: `Membership`.
    pub async fn change_membership(
        &self,
        caller: &Caller,
        change: MembershipChange,
    ) -> Result<(), ServiceError> {
        caller.may_operate()?;
        let of = |action, node: &NodeId| Change::new(AuditClass::Cluster, action, node);
        let described = match &change {
            MembershipChange::Join { node, peer_address, .. } => {
                of("join", node).with("peer", Some(peer_address))
            }
            MembershipChange::Leave { node } => of("leave", node),
            MembershipChange::Replace { old, new, peer_address, .. } => {
                of("replace", old).with("by", Some(new)).with("peer", Some(peer_address))
            }
            MembershipChange::SetAddress { node, peer_address, http_address } => {
                of("set_address", node)
                    .with("peer", peer_address.as_ref())
                    .with("http", http_address.as_ref())
            }
            MembershipChange::Transfer { to } => of("transfer", to),
        };
        self.audited(caller, described, self.apply_membership(change)).await
    }

    async fn apply_membership(&self, change: MembershipChange) -> Result<(), ServiceError> {
        let nodes = &self.groups.first().consensus;
        let began = self.runtime.elapsed();
        let moves = matches!(change, MembershipChange::SetAddress { .. });
        let changed = nodes.change_membership(change, MEMBERSHIP_PATIENCE).await;
        changed.map_err(ServiceError::Membership)?;
        while !self.is_followed() || moves && !self.has_same_addresses() {
            if self.runtime.elapsed().saturating_sub(began) >= MEMBERSHIP_PATIENCE {
                return Err(ServiceError::Membership(MembershipError::Unknown));
            }
            self.runtime.sleep(FOLLOWED_LOOK).await;
        }
        Ok(())
    }

    /// Whether all groups agree with the first on the addresses of its members.
    fn has_same_addresses(&self) -> bool {
        let wanted = self.groups.first().consensus.status().members;
        let differs = |one: &Member, other: &Member| {
            one.node == other.node
                && (one.peer_address != other.peer_address
                    || one.http_address != other.http_address)
        };
        let mut members = self.statuses().flat_map(|status| status.members);
        members.all(|member| !wanted.iter().any(|first| differs(first, &member)))
    }

    /// Whether all groups have the voters of the first, as far as this node is told: only a member is.
    fn is_followed(&self) -> bool {
        let voters = |status: ClusterStatus| -> Vec<NodeId> {
            let members = status.members.into_iter().filter(|member| member.voter);
            members.map(|member| member.node).collect()
        };
        let first = self.groups.first().consensus.status();
        let me = first.me;
        let wanted = voters(first);
        !wanted.contains(&me) || self.statuses().all(|status| voters(status) == wanted)
    }
}
