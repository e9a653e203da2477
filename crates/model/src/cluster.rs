//! Cluster-wide state: the version gate, settings, and the commands that change them.
//!
//! Not here: whether all members support a version; whoever proposes an upgrade checks that.

use std::fmt;

use crate::limits::RUNNER_LEASE;
use crate::units::Millis;

/// The rules and formats that every node of a cluster follows. 0 until the group is initialized.
///
/// Invariant: it never decreases. A node that applies entries at version `v` writes the same bytes
/// as every other release that supports `v`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// Release 3e918f0.
    pub const V1: ClusterVersion = ClusterVersion(1);
    /// Release 0.2.0.
    pub const V2: ClusterVersion = ClusterVersion(2);
    /// Release 0.3.0.
    pub const V3: ClusterVersion = ClusterVersion(3);
    /// Release 0.4.0.
    pub const V4: ClusterVersion = ClusterVersion(4);
    /// Release 0.5.0.
    pub const V5: ClusterVersion = ClusterVersion(5);
    /// Release 0.6.0.
    pub const V6: ClusterVersion = ClusterVersion(6);
    /// Not released. Every change to what `apply` writes or rejects needs it.
    pub const V7: ClusterVersion = ClusterVersion(7);
    /// Below this version, a node only replays, replicates and lets an operator upgrade. Code
    /// outside the engine can therefore assume every feature of this version.
    pub const OLDEST_SERVED: ClusterVersion = ClusterVersion::V6;
    /// The newest version that a release supports. Its rules and formats are frozen, like those of
    /// all older versions.
    pub const RELEASED: ClusterVersion = ClusterVersion::V6;
    /// The newest version that this program supports. It replays the logs of all older ones.
    pub const NEWEST: ClusterVersion = ClusterVersion::V7;

    /// Whether a cluster at this version serves clients and runs tasks.
    pub fn is_served(self) -> bool {
        self >= ClusterVersion::OLDEST_SERVED
    }

    /// The newest version that the release with this number supports, such as 5 for `0.5.1`.
    /// Release 0.N introduces version N. `None` for any other text.
    pub fn of_release(release: &str) -> Option<ClusterVersion> {
        let (minor, _patch) = release.strip_prefix("0.")?.split_once('.')?;
        minor.parse().ok().map(ClusterVersion)
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a Raft group has agreed on about the cluster as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterState {
    pub version: ClusterVersion,
    /// How long a runner may keep its tasks running without reaching a quorum.
    pub lease: Millis,
    /// Set while a runner may still hold a longer lease from before `lease` was lowered.
    pub lowered_lease: Option<LoweredLease>,
    /// The sum of all clock rewinds: log time = entry stamp - `rewound`. Never decreases.
    pub rewound: Millis,
    /// Only for the logs of earlier releases, whose leaders could assign a task to a runner that
    /// lacks its image unless this was off.
    pub image_fallback: bool,
    /// No task is assigned to a runner.
    pub tasks_paused: bool,
    /// No push delivery is started.
    pub pushes_paused: bool,
}

/// An earlier, longer lease, and the log time by which every grant of it has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoweredLease {
    pub lease: Millis,
    pub until: Millis,
}

impl Default for ClusterState {
    fn default() -> ClusterState {
        ClusterState {
            version: ClusterVersion::default(),
            lease: RUNNER_LEASE,
            lowered_lease: None,
            rewound: Millis::ZERO,
            image_fallback: true,
            tasks_paused: false,
            pushes_paused: false,
        }
    }
}

impl ClusterState {
    /// The longest lease that any runner can hold at log time `now`.
    pub fn longest_lease(&self, now: Millis) -> Millis {
        let lowered = self.lowered_lease.filter(|lowered| now < lowered.until);
        lowered.map_or(self.lease, |lowered| lowered.lease.max(self.lease))
    }
}

/// An operator's command to one Raft group. Each names the empty project and results in `Done`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterCommand {
    /// Raises the cluster version; a lower or equal one changes nothing. A node that does not
    /// support `to` stops at this entry, so propose it only when all members do.
    Upgrade { to: ClusterVersion },
    /// Changes the given settings. `TimeOutOfRange`.
    Configure { lease: Option<Millis>, image_fallback: Option<bool> },
    /// Sets log time back to `to`; a later time changes nothing. Stored deadlines stay as they
    /// are, so they are reached late and never early.
    RewindClock { to: Millis },
    /// Pauses (`true`) or resumes task starts and push deliveries; `None` keeps the present state.
    /// What has started continues.
    Pause { tasks: Option<bool>, pushes: Option<bool> },
}
