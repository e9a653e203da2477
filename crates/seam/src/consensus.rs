//! Agreement, as the use cases see it: hand in a request, get its outcome; read what is agreed.
//!
//! Not here: Raft's words. Implemented by `replica`; use cases hold `Arc<dyn Consensus>`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{
    ClusterState, ClusterVersion, Effect, Failure, LogIndex, Millis, NodeId, Outcome, Request,
    RunnerId,
};

use crate::BoxFuture;
use crate::health::{
    GroupReport, Health, KeySource, LogTimeOffset, MemberCheck, NodeProblems, PolicySetting,
};
use crate::kv::KvRead;

/// One node's part in the cluster's agreement.
pub trait Consensus: Send + Sync + 'static {
    /// Proposes `request` and waits for its outcome, at most `patience`.
    ///
    /// `NotDone` is certain: the request was never given a place in the node's lane. Once it has
    /// one and the patience ends, the answer is `Unknown`. Requests of one project get their places
    /// in the order in which their futures are first polled; nothing orders those of several.
    /// Package chunks are the exception: any other request may overtake them.
    ///
    /// A command that needs a newer cluster version is not proposed: `UpgradeRequired`.
    fn propose(
        &self,
        request: Request,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Outcome, Failure>>;

    /// Waits until this node's state holds everything that was committed anywhere when the call
    /// began (ReadIndex). Calls that wait together share one round.
    fn barrier(&self, patience: Duration) -> BoxFuture<'_, Result<(), Failure>>;

    /// This node's state now; frozen. Linearizable after a `barrier`, stale otherwise. Waits only for
    /// an earlier write to the store or the start of a snapshot, and fails with `NotDone::Overloaded` when that outlasts `patience`.
    fn view(&self, patience: Duration) -> BoxFuture<'_, Result<Arc<dyn KvRead>, Failure>>;

    /// Shows this node's state now to `read`, which is called once; nothing is applied meanwhile.
    /// For a few rows that are asked for often: a `view` costs a write first.
    fn look(&self, read: &mut dyn FnMut(&dyn KvRead));

    /// Log time of the newest entry applied here.
    fn log_time(&self) -> Millis;

    /// The cluster version and settings, as applied here.
    fn cluster(&self) -> ClusterState;

    /// Effects of entries applied here that `wanted` takes, in order, from now on.
    fn effects(&self, wanted: EffectFilter) -> Box<dyn EffectStream>;

    /// The `RunnerChanged` effects of one runner, from now on. Those of others may be among them.
    fn runner_effects(&self, _runner: &RunnerId) -> Box<dyn EffectStream> {
        self.effects(|effect| matches!(effect, Effect::RunnerChanged { .. }))
    }

    /// How this node sees the cluster now.
    fn status(&self) -> ClusterStatus;

    /// Health, progress and version of each member. Never waits.
    fn report(&self) -> GroupReport;

    /// Sets where this node's reports get their encryption keys from. Only the first call counts.
    fn report_keys(&self, source: KeySource);

    /// Asks every member, learners and this node included, for its version and its clock. Returns
    /// them in ascending order of id, within a few call timeouts.
    fn check_members(&self) -> BoxFuture<'_, Vec<MemberCheck>>;

    /// The restore or recovery that created the cluster; empty if it started without data.
    fn origin(&self) -> String {
        String::new()
    }

    /// Peers that this node refuses, and addresses on which its configuration and the membership
    /// disagree, each with its remedy. Never waits.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// The policy of this node, and of each connected member that reports one. Never waits.
    fn policies(&self) -> BTreeMap<NodeId, Vec<PolicySetting>> {
        BTreeMap::new()
    }

    /// Replaces this node's problems. From the first call, it also collects those of its peers.
    fn publish_problems(&self, _problems: NodeProblems) {}

    /// What this node and each member last published. Never waits.
    fn problems(&self) -> BTreeMap<NodeId, NodeProblems> {
        BTreeMap::new()
    }

    /// Changes the membership; see `MembershipChange`.
    fn change_membership(
        &self,
        change: MembershipChange,
        patience: Duration,
    ) -> BoxFuture<'_, Result<(), MembershipError>>;
}

impl dyn Consensus {
    /// What `read` finds in this node's state now; see `look`.
    pub fn find<T>(&self, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        let (mut read, mut found) = (Some(read), None);
        self.look(&mut |rows| found = read.take().map(|read| read(rows)));
        found.expect("a look calls its reader")
    }
}

/// Which effects a subscriber wants to hear of.
pub type EffectFilter = fn(&Effect) -> bool;

/// A bounded subscription to effects.
pub trait EffectStream: Send {
    /// The next effects, at least one. `Lagged` when the subscriber was too slow and some were
    /// dropped: it looks at the state instead. `None` when the node stops. Cancel-safe.
    fn next(&mut self) -> BoxFuture<'_, Option<Effects>>;
}

#[derive(Clone, Debug)]
pub enum Effects {
    Some(Vec<Effect>),
    Lagged,
}

/// One node's view of the cluster; any part may be a moment old.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterStatus {
    pub me: NodeId,
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Newest entry known committed, and newest applied here.
    pub committed: LogIndex,
    pub applied: LogIndex,
    /// Hash chain over all applied batches, at `applied`.
    pub chain: [u8; 32],
    pub log_time: Millis,
    /// False when this node leads and no majority answered it lately.
    pub has_majority: bool,
    /// This node's health in the group.
    pub health: Health,
    /// On the leader: the other members that are down or receive no replication. Empty elsewhere.
    pub unavailable: Vec<NodeId>,
    pub log_time_offset: LogTimeOffset,
    /// How far this node's wall clock is from those of a majority; 0 while none is known.
    pub clock_off: Millis,
    /// Whether that is too far to lead.
    pub clock_wrong: bool,
    /// Bytes free on the log's device are below the low-water mark.
    pub disk_low: bool,
    /// In ascending order of id.
    pub members: Vec<Member>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub node: NodeId,
    /// `host:port` of the peer door and of the HTTP door.
    pub peer_address: String,
    pub http_address: String,
    pub voter: bool,
    /// Newest entry the leader knows to be durable on this node; `None` when this node is not
    /// the leader or has not heard yet.
    pub matched: Option<LogIndex>,
}

/// A change of membership: learner first, then joint consensus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipChange {
    /// Adds a node: it is fed as a learner until it has caught up, then votes.
    Join { node: NodeId, peer_address: String, http_address: String },
    /// Takes a node out. Refused for the last voter.
    Leave { node: NodeId },
    /// Adds `new` and takes `old` out, in one change of the voters.
    Replace { old: NodeId, new: NodeId, peer_address: String, http_address: String },
    /// Changes the given addresses of a member, which must already respond at the new peer address.
    SetAddress { node: NodeId, peer_address: Option<String>, http_address: Option<String> },
    /// Hands leadership to `to`.
    Transfer { to: NodeId },
}

/// Why a membership change was not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipError {
    /// Only the leader can; ask there.
    NotLeader {
        leader: Option<NodeId>,
    },
    UnknownNode {
        node: NodeId,
    },
    /// The id was used before; a returning node takes a new one.
    NodeExists {
        node: NodeId,
    },
    /// The joining node supports cluster versions only up to `supported`.
    NodeTooOld {
        node: NodeId,
        supported: ClusterVersion,
        required: ClusterVersion,
    },
    /// The joining node is a member already, with other addresses.
    AddressDiffers {
        node: NodeId,
    },
    /// The member does not respond at its new peer address.
    AddressUnconfirmed {
        node: NodeId,
    },
    /// A node of another id or cluster responds at the joining node's address.
    WrongNode {
        node: NodeId,
    },
    LastVoter,
    /// Another change is under way.
    InProgress,
    /// Not finished in time; it may still finish. `cluster status` tells.
    Unknown,
}
