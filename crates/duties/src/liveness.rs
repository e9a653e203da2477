//! Decides when the lease of a silent runner has expired, and when the graces of its attempts have.
//!
//! Invariants: neither expires before the runner has stopped the tasks itself. The runner counts
//! from when it *sent* its last join, while this node *saw* that join later and waits longer. Time
//! in which this node had no quorum does not count, because no runner could have joined then.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_engine::read_work::RunnerView;
use bessemer_model::limits::{RUNNER_LEASE, RUNNER_MARGIN};
use bessemer_model::{Millis, RunnerId};
use bessemer_seam::health::Health;
use bessemer_seam::mutants::{self, Mutant};

/// The placer checks the health every second. A longer gap means that this node was paused, or
/// that it waited for a proposal which could not commit.
const GAP_MAX: Duration = Duration::from_secs(3);
/// After an outage, nothing expires for this long. It covers a runner's backoff, and the time that
/// a load balancer needs to see healthy nodes again.
const RECONNECT_TIME: Duration = Duration::from_millis(RUNNER_LEASE.0);
/// Two clocks may differ by one part in this many.
const DRIFT: u64 = 50;

/// All times are by the runtime's `elapsed`.
#[derive(Default)]
pub(crate) struct Liveness {
    joins: BTreeMap<RunnerId, Join>,
    checked_at: Option<Duration>,
    /// The end of the time for reconnecting after the last outage.
    waits_until: Duration,
}

/// A runner's newest join, as this node saw it.
struct Join {
    /// How often the runner had joined.
    count: u64,
    seen_at: Duration,
    /// When every lease that it was granted has ended for certain. It never decreases.
    until: Duration,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Expiry {
    pub runner: RunnerId,
    pub joins: u64,
    /// The graces up to this length have ended. `None` if the lease has.
    pub grace: Option<Millis>,
    /// The runner has no task, and has announced its stop or was lost before.
    pub is_planned: bool,
}

/// How long after a join a runner with this lease has stopped its tasks that have no grace.
fn failure_timeout(lease: Millis) -> Duration {
    let drift_ms = lease.0.saturating_sub(RUNNER_LEASE.0) / DRIFT;
    Duration::from_millis(lease.0 + RUNNER_MARGIN.0 + drift_ms)
}

impl Liveness {
    /// Postpones every expiry by the time since the last call, if that was an outage.
    pub fn note_health(&mut self, health: Health, now: Duration) {
        let gap = now.saturating_sub(self.checked_at.replace(now).unwrap_or(now));
        // The wait would hide this mutant from the checker that it is meant for.
        if (health.is_healthy() && gap <= GAP_MAX) || mutants::on(Mutant::NewLeaderLosesAll) {
            return;
        }
        self.joins.values_mut().for_each(|join| join.until += gap);
        self.waits_until = now + RECONNECT_TIME;
    }

    /// Notes new joins, and returns what has expired. `runners` are in the order of their ids.
    pub fn watch(&mut self, runners: &[RunnerView], lease: Millis, now: Duration) -> Vec<Expiry> {
        let timeout = failure_timeout(lease);
        let timeout = if mutants::on(Mutant::RunnerLostTooSoon) { timeout / 4 } else { timeout };
        let first = if mutants::on(Mutant::NewLeaderLosesAll) { Duration::ZERO } else { now };
        if self.joins.len() > runners.len() {
            self.joins.retain(|id, _| runners.binary_search_by(|it| it.id.cmp(id)).is_ok());
        }
        let mut expiries = Vec::new();
        for runner in runners.iter().filter(|runner| !runner.lost || runner.grace.is_some()) {
            let new = Join { count: runner.joins, seen_at: first, until: first };
            let join = self.joins.entry(runner.id.clone()).or_insert(new);
            if join.count != runner.joins {
                (join.count, join.seen_at) = (runner.joins, now);
            }
            join.until = join.until.max(join.seen_at + timeout);
            if now > join.until.max(self.waits_until) {
                expiries.extend(expiry(runner, now - join.until));
            }
        }
        expiries
    }

    /// With a long lease, a silent runner keeps its tasks for long, but must get no more.
    pub fn is_silent(&self, runner: &RunnerId, now: Duration) -> bool {
        let join = self.joins.get(runner);
        join.is_some_and(|join| now > join.seen_at + failure_timeout(RUNNER_LEASE))
    }
}

/// What expires for a runner that has been silent for `overdue` beyond its lease.
fn expiry(runner: &RunnerView, overdue: Duration) -> Option<Expiry> {
    let passed = Millis(overdue.as_millis() as u64 * DRIFT / (DRIFT + 1));
    let passed = if mutants::on(Mutant::GraceEndsTooSoon) { Millis(passed.0 * 8) } else { passed };
    let is_idle = runner.used == 0;
    if runner.grace.is_some_and(|shortest| passed < shortest && !is_idle) {
        return None;
    }
    let is_stopping = runner.capabilities.as_ref().is_some_and(|known| known.stopping);
    Some(Expiry {
        runner: runner.id.clone(),
        joins: runner.joins,
        grace: runner.grace.map(|_| passed),
        is_planned: is_idle && (is_stopping || runner.lost),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second in which a runner expires that was last seen in second 0.
    fn expires_at(grace_secs: Option<u64>, health_at: impl Fn(u64) -> Option<Health>) -> u64 {
        let grace = grace_secs.map(Millis::from_secs);
        let runners = [RunnerView {
            id: RunnerId::new("a"),
            incarnation: 1,
            lost: grace.is_some(),
            grace,
            joins: 1,
            slots: 1,
            used: 1,
            shared: Default::default(),
            requested: Default::default(),
            pools: Vec::new(),
            drained: false,
            capabilities: None,
            joined_at: None,
        }];
        let mut liveness = Liveness::default();
        let has_expired = |second: &u64| {
            let now = Duration::from_secs(*second);
            health_at(*second).is_some_and(|health| {
                liveness.note_health(health, now);
                !liveness.watch(&runners, RUNNER_LEASE, now).is_empty()
            })
        };
        (0..1_000).find(has_expired).expect("it expires")
    }

    fn outage(seconds: std::ops::Range<u64>) -> impl Fn(u64) -> Option<Health> {
        move |now| Some(if seconds.contains(&now) { Health::NoQuorum } else { Health::Healthy })
    }

    #[test]
    fn a_lease_expires_after_12_seconds_and_a_grace_after_its_length_and_the_drift() {
        assert_eq!(expires_at(None, outage(0..0)), 13);
        assert_eq!(expires_at(Some(100), outage(0..0)), 114);
    }

    #[test]
    fn time_without_a_quorum_does_not_count() {
        assert_eq!(expires_at(None, outage(1..61)), 73);
        assert_eq!(expires_at(Some(100), outage(50..110)), 174);
    }

    #[test]
    fn a_runner_has_time_to_reconnect_after_an_outage_that_began_late_in_its_lease() {
        assert_eq!(expires_at(None, outage(12..61)), 71);
    }

    #[test]
    fn a_pause_of_this_node_is_an_outage() {
        let paused = |now| (!(2..60).contains(&now)).then_some(Health::Healthy);
        assert_eq!(expires_at(None, paused), 72);
    }
}
