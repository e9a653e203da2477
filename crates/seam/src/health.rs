//! Health, replication progress and versions of a group's members, as `Consensus` reports them.
//!
//! Not here: how they are measured (crate `replica`).

use std::fmt;

use bessemer_model::{ClusterVersion, KeyId, LogIndex, Millis, NodeId};

/// The warning of a node whose disk lost data. Clients recognize it by the words before the colon.
pub const REJECTED_BY_PEER: &str = "a peer rejected this node: its disk lost data, or the cluster \
    was recovered without it, so it must not vote or serve again. Replace it with a new node id \
    and an empty data directory (bessemer cluster replace)";

/// The warning of a node whose state differs from the cluster's. Clients recognize it by the words
/// before the colon.
pub const DIVERGED: &str = "this node diverged from the cluster: it has stopped serving, and may \
    hold the only copy of acknowledged writes. Keep its data directory, and see \
    docs/operate/recovery.md#a-diverged-node";

/// Follows `node N` in the warning about a peer with another hash chain.
pub const STATES_DIFFER: &str = "and this node have different states";

/// Problems that only a node itself can find. Each text is empty if there is none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeProblems {
    /// Which certificates expire soon.
    pub certificates: String,
    /// Why its scheduled backups fail.
    pub backup: String,
}

/// Whether a node can serve requests of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    Healthy,
    /// The node knows no leader, or receives no heartbeats from it.
    NoLeader,
    /// The node leads without a majority, or its leader does not confirm that it has one.
    NoQuorum,
    /// The leader has committed entries that do not reach the node.
    NotReplicating,
    /// The node is receiving a snapshot, or has not applied the group's first entry.
    CatchingUp,
    /// The node does not respond. A node never reports this of itself.
    Unreachable,
}

impl Health {
    pub fn is_healthy(self) -> bool {
        self == Health::Healthy
    }
}

/// The state and its likely cause, for operators.
impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Health::Healthy => "ok",
            Health::NoLeader => {
                "no contact with a leader: quorum is lost, or this node is partitioned or was \
                 removed from the cluster"
            }
            Health::NoQuorum => "quorum is lost, or the leader cannot be reached from this node",
            Health::NotReplicating => {
                "committed entries do not reach this node: check its disk and the network from \
                 the leader"
            }
            Health::CatchingUp => "this node is catching up with the leader",
            Health::Unreachable => "the node does not respond",
        })
    }
}

/// Log time minus this node's wall clock, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogTimeOffset(pub i64);

impl LogTimeOffset {
    /// Log time slews by 1 %, so smaller offsets disappear within ten minutes.
    const AHEAD_MS_MAX: i64 = 5_000;
    /// Larger, because a node without a report from its leader estimates log time from the last
    /// entry it applied, which is up to 10 s old in an idle cluster.
    const BEHIND_MS_MAX: i64 = 30_000;

    /// The largest of `offsets` that is excessive, else the largest.
    pub fn worst(offsets: impl Iterator<Item = LogTimeOffset>) -> LogTimeOffset {
        let severity = |offset: &LogTimeOffset| (offset.is_excessive(), offset.0.unsigned_abs());
        offsets.max_by_key(severity).unwrap_or_default()
    }

    /// Whether an operator should act.
    pub fn is_excessive(self) -> bool {
        !(-Self::BEHIND_MS_MAX..=Self::AHEAD_MS_MAX).contains(&self.0)
    }
}

/// The offset, with the remedy if it is excessive.
impl fmt::Display for LogTimeOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (direction, remedy) = match self.0 < 0 {
            true => ("behind", "move leadership with `bessemer cluster transfer`"),
            false => ("ahead of", "run `bessemer cluster rewind-clock`"),
        };
        write!(f, "log time is {} ms {direction} this node's clock", self.0.unsigned_abs())?;
        if self.is_excessive() {
            write!(f, "; if the nodes' clocks are correct, {remedy}")?;
        }
        Ok(())
    }
}

/// The program that a node runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Program {
    /// `None` for programs that predate version reports.
    pub version: Option<String>,
    /// It supports `cluster_version_min..=cluster_version_max`.
    pub cluster_version_min: ClusterVersion,
    pub cluster_version_max: ClusterVersion,
    /// The encryption keys that it has loaded.
    pub encryption_keys: Vec<KeyId>,
}

/// Returns a node's current `Program::encryption_keys`.
pub type KeySource = Box<dyn Fn() -> Vec<KeyId> + Send + Sync>;

/// A configuration value on which nodes should agree. Never a secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolicySetting {
    pub key: String,
    /// The pool whose tasks it affects; empty if it concerns the whole node.
    pub pool: String,
    pub value: String,
}

/// The members of a group as its leader saw them, up to about a second ago. Without a recent report
/// from a leader, as this node sees them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupReport {
    /// The node whose view this is.
    pub reported_by: NodeId,
    /// Newest entry that node knew to be committed.
    pub committed: LogIndex,
    /// In ascending order of id.
    pub members: Vec<MemberReport>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberReport {
    pub node: NodeId,
    pub health: Health,
    /// Time since the member last responded; `None` if it has not since the reporting node started.
    pub last_contact: Option<Millis>,
    /// Newest entry known to be durable on the member. Only a leader knows.
    pub matched: Option<LogIndex>,
    /// What the member last reported; `None` if it never did.
    pub program: Option<Program>,
    /// `None` while the member is unreachable, and for programs that do not report it.
    pub disk: Option<DiskSpace>,
}

/// The device of a node's Raft log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// Free space is below the node's low-water mark, or the device is full.
    pub is_low: bool,
}

/// What a member responded when it was asked just now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberCheck {
    pub node: NodeId,
    pub voter: bool,
    /// `None` if it did not respond.
    pub cluster_version_max: Option<ClusterVersion>,
    /// It responded, and its wall clock agrees with this node's.
    pub clock_agrees: bool,
}
