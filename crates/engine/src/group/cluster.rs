//! An operator's commands to the group: raise the cluster version, change a setting, rewind time,
//! pause and resume.
//!
//! Not here: whether all members support a version.
//! Invariants: the version never decreases; `log time + rewound` never decreases.

use bessemer_model::limits::{RUNNER_LEASE_MAX, RUNNER_LEASE_MIN, TIMERS_PER_BATCH_MAX};
use bessemer_model::rejection::Timed;
use bessemer_model::{
    ClusterCommand, ClusterVersion, LoweredLease, Millis, Outcome, PackageId, StoreId,
};

use crate::fault::{Fault, Refusal};
use crate::package::share;
use crate::push::retention;
use crate::queue::check_time;
use crate::state::State;
use crate::task::{by_message, history};

/// How far log time may run ahead of real time while an old lease runs out: it covers the step
/// that one wrong clock can cause at an election, and clock drift.
const LOWERED_LEASE_MARGIN: Millis = Millis::from_secs(180);

pub(crate) fn apply(state: &mut State, command: ClusterCommand) -> Result<Outcome, Refusal> {
    check(command)?;
    let was_older = !state.is_at_least(ClusterVersion::V3);
    let had_jobs = state.is_at_least(ClusterVersion::V6);
    change(state, command);
    if was_older && state.is_at_least(ClusterVersion::V3) {
        by_message::start(state)?;
        state.core.v3_at = state.now();
        retention::adopt_from(state, StoreId(0))?;
        share::index_from(state, PackageId(0), TIMERS_PER_BATCH_MAX)?;
    }
    if !had_jobs && state.is_at_least(ClusterVersion::V6) {
        history::upgrade::start(state)?;
        crate::task::lines::upgrade::start(state)?;
    }
    Ok(Outcome::Done)
}

fn check(command: ClusterCommand) -> Result<(), Refusal> {
    match command {
        ClusterCommand::Upgrade { to } if to > ClusterVersion::NEWEST => {
            Err(Fault::UnknownVersion { cluster_version: to.0 }.into())
        }
        ClusterCommand::Configure { lease: Some(lease), .. } => {
            Ok(check_time(Timed::Lease, lease, RUNNER_LEASE_MIN, RUNNER_LEASE_MAX)?)
        }
        ClusterCommand::Upgrade { .. }
        | ClusterCommand::Configure { lease: None, .. }
        | ClusterCommand::RewindClock { .. }
        | ClusterCommand::Pause { .. } => Ok(()),
    }
}

fn change(state: &mut State, command: ClusterCommand) {
    let now = state.now();
    let cluster = &mut state.core.cluster;
    match command {
        ClusterCommand::Upgrade { to } => cluster.version = cluster.version.max(to),
        ClusterCommand::Configure { lease, image_fallback } => {
            cluster.image_fallback = image_fallback.unwrap_or(cluster.image_fallback);
            let lease = lease.unwrap_or(cluster.lease);
            if lease < cluster.lease {
                let longest = cluster.longest_lease(now);
                let until = now.after(longest).after(LOWERED_LEASE_MARGIN);
                cluster.lowered_lease = Some(LoweredLease { lease: longest, until });
            }
            cluster.lease = lease;
        }
        ClusterCommand::RewindClock { to } if to < state.target => {
            // From the target, so that a mass expiry that holds log time back ends here too.
            cluster.rewound = cluster.rewound.after(Millis(state.target.0 - to.0));
            (state.core.log_time, state.target) = (now.min(to), to);
            state.core.v3_at = state.core.v3_at.min(to);
            // The cached timers start at the old log time.
            state.clear_caches();
        }
        ClusterCommand::RewindClock { .. } => {}
        ClusterCommand::Pause { tasks, pushes } => {
            state.core.pause(tasks, pushes);
            if tasks == Some(false) {
                crate::task::lines::wake_all(state);
            }
        }
    }
}
