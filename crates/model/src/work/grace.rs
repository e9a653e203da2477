//! What happens to an attempt while its runner cannot reach the cluster.
//!
//! Invariants: the cluster decides an attempt's `Terms` when it assigns the attempt, and both sides
//! use those until the attempt ends. `renewed_at + GrantedGrace::length(renewed_at)` never
//! decreases, so a runner that has missed a grant stops the attempt before the cluster gives it up.

use crate::limits::RUNNER_LEASE;
use crate::rejection::Rejection;
use crate::units::{Millis, TimeSpan};
use crate::work::{Ahead, Capabilities, CodeSettings};

/// The longest `disconnect_grace`.
pub const GRACE_MAX: Millis = Millis::from_secs(86_400);
/// The bounds of a default grace, which is the time that the attempt has run.
pub const DEFAULT_GRACE_MIN: Millis = Millis::from_secs(60);
pub const DEFAULT_GRACE_MAX: Millis = Millis::from_secs(600);
/// A runner kills an attempt this long after it has asked the attempt to stop.
pub const KILL_TIME: Millis = Millis::from_secs(30);

/// A runner's fixed graces for code packages that set none, which apply unless its join has a
/// `GraceRequest`. A runner that reports these also follows `Terms`. Needs cluster version 5.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GraceDefaults {
    /// For code packages without `at_most_once`.
    pub rerun: Millis,
    pub at_most_once: Millis,
}

/// Makes a join grant the graces of the runner's attempts. Needs cluster version 6.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GraceRequest {
    /// The runner's monotonic clock when it sent the join. Log time can jump, so it cannot measure
    /// how long an attempt has run. It is zero in a stored row.
    pub clock: Millis,
    /// The operator's grace for code packages that set none.
    pub grace: Option<Millis>,
}

/// How a runner must run one attempt.
///
/// A grace is the time for which the attempt may continue after its runner's lease has expired.
/// Attempts that share a process can only be stopped together, so the longest grace applies to all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// The attempt may start only after the cluster has accepted its `Event::Running`. So an
    /// attempt without that event has not started. It is set whenever `grace` is.
    pub confirms_start: bool,
    /// The fixed grace of a runner without a `GraceRequest`. It is zero if `granted` is set.
    pub grace: Millis,
    pub granted: Option<GrantedGrace>,
    /// Set if it was assigned ahead, and must wait for a place.
    pub ahead: Option<Ahead>,
}

/// A grace that each committed join grants anew.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GrantedGrace {
    /// It is the time that the attempt has run, within these bounds.
    pub min: Millis,
    pub max: Millis,
    /// The attempt's timeout plus `KILL_TIME`.
    pub run_max: Millis,
    /// The runner's clock at the attempt's start, once the cluster has recorded that start.
    pub started_at: Option<Millis>,
}

impl GrantedGrace {
    /// The grace that a join with this `GraceRequest::clock` grants.
    pub fn length(&self, renewed_at: Millis) -> Millis {
        let Some(started_at) = self.started_at else { return Millis::ZERO };
        let run = Millis(renewed_at.0.saturating_sub(started_at.0));
        self.limit(run.max(self.min).min(self.max), renewed_at)
    }

    /// Shortens `grace` so that it does not outlast `run_max`.
    pub fn limit(&self, grace: Millis, renewed_at: Millis) -> Millis {
        let Some(started_at) = self.started_at else { return grace };
        let lease_end = renewed_at.0.saturating_add(RUNNER_LEASE.0);
        grace.min(Millis(started_at.0.saturating_add(self.run_max.0).saturating_sub(lease_end)))
    }
}

impl Terms {
    pub fn of(settings: &CodeSettings, timeout: Millis, runner: Option<&Capabilities>) -> Terms {
        let (at_most_once, own) =
            (settings.scheduling.at_most_once, settings.scheduling.disconnect_grace);
        if let Some(request) = runner.and_then(|runner| runner.grace_request) {
            let explicit = own.or(request.grace);
            let (min, max) = match explicit {
                Some(grace) => (grace, grace),
                None if at_most_once => (DEFAULT_GRACE_MAX, DEFAULT_GRACE_MAX),
                None => (DEFAULT_GRACE_MIN, DEFAULT_GRACE_MAX),
            };
            let run_max = timeout.after(KILL_TIME);
            return Terms {
                confirms_start: at_most_once || explicit > Some(Millis::ZERO),
                grace: Millis::ZERO,
                granted: Some(GrantedGrace { min, max, run_max, started_at: None }),
                ahead: None,
            };
        }
        // A runner without defaults is too old to follow any terms.
        let Some(defaults) = runner.and_then(|it| it.graces) else { return Terms::default() };
        let grace =
            own.unwrap_or(if at_most_once { defaults.at_most_once } else { defaults.rerun });
        Terms { confirms_start: at_most_once || grace > Millis::ZERO, grace, ..Terms::default() }
    }

    /// Notes the recorded start, by the runner's clock. Only the first one counts.
    pub fn record_start(&mut self, clock: Option<Millis>) {
        if let Some(granted) = &mut self.granted {
            granted.started_at = granted.started_at.or(clock);
        }
    }
}

/// Rejects: `SettingInvalid`.
pub fn check_grace(grace: Millis) -> Result<(), Rejection> {
    if grace <= GRACE_MAX {
        return Ok(());
    }
    let (given, max) = (TimeSpan(grace), TimeSpan(GRACE_MAX));
    Err(Rejection::setting(format!("disconnect_grace is {given}, and the limit is {max}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_renewal_never_ends_a_grace_earlier() {
        for timeout_secs in [1, 45, 100, 700, 3_600] {
            let grace = GrantedGrace {
                min: DEFAULT_GRACE_MIN,
                max: DEFAULT_GRACE_MAX,
                run_max: Millis::from_secs(timeout_secs).after(KILL_TIME),
                started_at: Some(Millis::from_secs(5)),
            };
            let ends = (0..4_000).map(Millis::from_secs).map(|at| at.after(grace.length(at)));
            assert!(ends.is_sorted(), "with a timeout of {timeout_secs} s");
        }
    }
}
