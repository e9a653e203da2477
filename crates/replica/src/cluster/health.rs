//! Whether this node takes part in replication, and on the leader whether the others do.
//!
//! Not here: polling peers (`probes.rs`), the table of members (`reports.rs`).
//! Invariants: health is computed from timestamps when it is read, so it does not depend on a task
//! getting CPU time; a node that makes progress is healthy however far behind it is.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::{LogIndex, Millis, NodeId};
use bessemer_seam::health::{Health, LogTimeOffset};

use crate::cluster::role::Role;
use crate::cluster::watch::metrics_of;
use crate::event::{lock, unless};
use crate::options::ReplicaOptions;
use crate::raft::codec::log_index;
use crate::raft::types::{LogId, Vote};
use crate::shared::Shared;
use crate::world::World;

/// How often replication progress is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Silence or lack of progress for this long is a fault: several elections, and well below the
/// 5 s within which load balancers must see it.
const TIMEOUT_MS_MIN: u64 = 2_500;
/// A fault is logged once it has lasted this long, so that an ordinary election is not.
const WARN_AFTER: Duration = Duration::from_millis(750);
/// Added to the timeout for confirmations by the leader, which come only once per poll.
const CONFIRMATION_SLACK: Duration = Duration::from_millis(750);

/// How long a node may be silent, or make no progress, and still count as healthy.
pub(crate) fn timeout(options: &ReplicaOptions) -> Duration {
    Duration::from_millis(TIMEOUT_MS_MIN.max(options.election_timeout_ms_max.saturating_mul(3)))
}

/// Detects an index that is behind its target and does not advance.
#[derive(Clone, Copy, Default)]
struct Stall {
    index: LogIndex,
    /// Since when `index` is behind and unchanged.
    since: Option<Duration>,
}

impl Stall {
    fn observe(&mut self, index: LogIndex, target: LogIndex, now: Duration) {
        let unchanged_since = self.since.filter(|_| index <= self.index);
        self.since = (index < target).then(|| unchanged_since.unwrap_or(now));
        self.index = index;
    }

    fn exceeds(&self, timeout: Duration, now: Duration) -> bool {
        self.since.is_some_and(|since| now.saturating_sub(since) > timeout)
    }
}

#[derive(Default)]
struct Observed {
    /// Highest term of any append request or heartbeat, and when the last one of it arrived.
    last_append: Option<(u64, Duration)>,
    /// Highest commit index that any leader has sent.
    leader_commit: LogIndex,
    /// This node's commit index against `leader_commit`.
    own: Stall,
    /// On the leader: each member's matched index against the commit index.
    followers: BTreeMap<NodeId, Stall>,
    /// On the leader: members that must not be given tasks.
    unavailable: Vec<NodeId>,
    /// Log time of the newest applied entry, and when it was first sampled.
    log_time: (Millis, Duration),
}

/// Written by the peer server and by `monitor`; read by everyone.
#[derive(Default)]
pub(crate) struct HealthTracker(Mutex<Observed>);

impl HealthTracker {
    /// Records an append request or heartbeat as it arrives.
    pub fn append_received(&self, vote: &Vote, commit: Option<&LogId>, now: Duration) {
        let mut observed = lock(&self.0);
        let term = vote.leader_id.term;
        if observed.last_append.is_none_or(|(highest, _)| term >= highest) {
            observed.last_append = Some((term, now));
        }
        if let Some(commit) = commit {
            observed.leader_commit = observed.leader_commit.max(log_index(commit.index));
        }
    }

    /// On the leader: whether committed entries have not reached `member` for `timeout`.
    pub fn is_follower_stalled(&self, member: NodeId, timeout: Duration, now: Duration) -> bool {
        lock(&self.0).followers.get(&member).is_some_and(|stall| stall.exceeds(timeout, now))
    }

    pub fn unavailable(&self) -> Vec<NodeId> {
        lock(&self.0).unavailable.clone()
    }
}

/// This node's health in its group.
pub(crate) fn of_self<W: World>(shared: &Shared<W>, role: &Role) -> Health {
    let health = if !role.leading {
        of_follower(shared, role)
    } else if crate::proposals::lane::has_majority(shared) {
        Health::Healthy
    } else {
        Health::NoQuorum
    };
    match health {
        Health::Healthy if !shared.progress.get().initialized => Health::CatchingUp,
        health => health,
    }
}

fn of_follower<W: World>(shared: &Shared<W>, role: &Role) -> Health {
    let Some(leader) = role.leader.filter(|_| receives_heartbeats(shared, role)) else {
        return Health::NoLeader;
    };
    if is_stalled(shared) {
        let has_snapshot = shared.retention.is_receiving();
        return if has_snapshot { Health::CatchingUp } else { Health::NotReplicating };
    }
    // A leader in a minority keeps sending heartbeats.
    let confirmed_at = shared.directory.healthy_at(leader).unwrap_or_default().max(role.since);
    let age = shared.runtime.elapsed().saturating_sub(confirmed_at);
    if age > timeout(&shared.options) + CONFIRMATION_SLACK {
        Health::NoQuorum
    } else {
        Health::Healthy
    }
}

/// Whether the leader of `role` sent anything within the timeout.
pub(crate) fn receives_heartbeats<W: World>(shared: &Shared<W>, role: &Role) -> bool {
    let now = shared.runtime.elapsed();
    lock(&shared.health.0).last_append.is_some_and(|(term, at)| {
        term >= role.term && now.saturating_sub(at) <= timeout(&shared.options)
    })
}

/// Whether entries known to be committed have not arrived for the timeout.
pub(crate) fn is_stalled<W: World>(shared: &Shared<W>) -> bool {
    lock(&shared.health.0).own.exceeds(timeout(&shared.options), shared.runtime.elapsed())
}

/// Whether this follower would see the outcome of a request that it forwarded.
pub(crate) fn receives_replication<W: World>(shared: &Shared<W>, role: &Role) -> bool {
    receives_heartbeats(shared, role) && !is_stalled(shared)
}

/// The log time that an entry proposed now would get. Exact on the leader, else an estimate.
pub(crate) fn log_time_now<W: World>(shared: &Shared<W>, role: &Role) -> Millis {
    let (now, applied) = (shared.runtime.elapsed(), shared.progress.get());
    if shared.intake.generation().is_some() {
        return shared.steering.log_time(now, &applied);
    }
    // A report from before a rewind is wrong by the size of the rewind.
    let reported = crate::cluster::reports::of_leader(shared, role)
        .filter(|(report, _)| report.rewound == applied.cluster.rewound);
    let (log_time, at) = match reported {
        Some((report, at)) => (report.log_time, at),
        None => match lock(&shared.health.0).log_time {
            (sampled, at) if sampled == applied.log_time => (sampled, at),
            _ => (applied.log_time, now),
        },
    };
    let age_ms = u64::try_from(now.saturating_sub(at).as_millis()).unwrap_or(u64::MAX);
    Millis(log_time.0.saturating_add(age_ms))
}

/// 0 before the group's first entry is applied.
pub(crate) fn log_time_offset<W: World>(shared: &Shared<W>, role: &Role) -> LogTimeOffset {
    if !shared.progress.get().initialized {
        return LogTimeOffset(0);
    }
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    LogTimeOffset(signed(log_time_now(shared, role).0) - signed(shared.runtime.wall_ms()))
}

/// Samples progress and logs changes of health, as long as the replica runs.
pub(crate) async fn monitor<W: World>(shared: Arc<Shared<W>>) {
    // A node that has just started has no leader yet.
    let quiet_until = shared.runtime.elapsed() + timeout(&shared.options);
    let mut warnings = Warnings::default();
    let mut was_receiving = false;
    let mut cluster = shared.progress.get().cluster;
    while unless(&shared.stop, shared.runtime.sleep(SAMPLE_INTERVAL)).await.is_some() {
        let role = shared.role.get();
        sample(&shared, &role);
        crate::cluster::versions::observe(&shared, &mut cluster);
        let is_receiving = receives_replication(&shared, &role);
        if std::mem::replace(&mut was_receiving, is_receiving) != is_receiving {
            shared.proposer.event.notify();
        }
        if shared.runtime.elapsed() >= quiet_until && !shared.draining.is_set() {
            warnings.update(&shared, &role);
        }
    }
}

fn sample<W: World>(shared: &Shared<W>, role: &Role) {
    let (metrics, applied) = (metrics_of(shared), shared.progress.get());
    let index = |id: Option<LogId>| id.map_or(LogIndex(0), |id| log_index(id.index));
    let committed = index(metrics.local_committed).max(applied.index);
    let now = shared.runtime.elapsed();
    {
        let mut observed = lock(&shared.health.0);
        let target = observed.leader_commit;
        observed.own.observe(committed, target, now);
        let before = std::mem::take(&mut observed.followers);
        for (node, matched) in metrics.replication.into_iter().flatten() {
            let mut stall = before.get(&NodeId(node)).copied().unwrap_or_default();
            stall.observe(index(matched), committed, now);
            observed.followers.insert(NodeId(node), stall);
        }
        if observed.log_time.0 != applied.log_time {
            observed.log_time = (applied.log_time, now);
        }
    }
    let members = role.leading.then(|| crate::cluster::reports::own_view(shared, role).members);
    let others = members.into_iter().flatten().filter(|one| one.node != shared.options.node);
    // `NoLeader` is what a member reported during the election that this node has just won.
    let unavailable =
        others.filter(|one| !matches!(one.health, Health::Healthy | Health::NoLeader));
    let unavailable: Vec<NodeId> = unavailable.map(|one| one.node).collect();
    if unavailable != shared.health.unavailable() {
        lock(&shared.health.0).unavailable = unavailable;
        // The placer passes the list on to the engine.
        shared.effects.publish(&[bessemer_model::Effect::TasksWaiting]);
    }
}

/// What has been logged, so that each change is logged once.
#[derive(Default)]
struct Warnings {
    unhealthy_since: Option<Duration>,
    /// The fault that was logged last, until the node recovers.
    fault: Option<Health>,
    log_time_is_off: bool,
}

impl Warnings {
    fn update<W: World>(&mut self, shared: &Shared<W>, role: &Role) {
        let (group, now) = (shared.options.group, shared.runtime.elapsed());
        let health = of_self(shared, role);
        if !health.is_healthy() {
            let since = *self.unhealthy_since.get_or_insert(now);
            if now.saturating_sub(since) >= WARN_AFTER && self.fault.replace(health) != Some(health)
            {
                tracing::warn!(%group, "this node is not ready: {health}");
            }
            return;
        }
        self.unhealthy_since = None;
        if self.fault.take().is_some() {
            tracing::info!(%group, "this node is ready again: replication has resumed");
        }
        let offset = log_time_offset(shared, role);
        match (self.log_time_is_off, offset.is_excessive()) {
            (false, true) => tracing::warn!(%group, "{offset}"),
            (true, false) => tracing::info!(%group, "log time agrees with this node's clock again"),
            _ => {}
        }
        self.log_time_is_off = offset.is_excessive();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_index_that_is_behind_and_does_not_advance_is_stalled() {
        let (timeout, at) = (Duration::from_secs(2), Duration::from_secs);
        let mut stall = Stall::default();
        let mut observe = |index, target, now| {
            stall.observe(LogIndex(index), LogIndex(target), at(now));
            stall.exceeds(timeout, at(now))
        };
        assert!(!observe(5, 5, 0));
        assert!(!observe(5, 5, 100), "idle");
        assert!(!observe(5, 6, 101), "the time starts when it falls behind");
        assert!(!observe(6, 900, 110), "far behind, but advancing");
        assert!(!observe(6, 901, 112));
        assert!(observe(6, 901, 113));
        assert!(!observe(7, 901, 114));
    }
}
