//! Waits for the cluster version that a request or a background job needs.
//!
//! Below `ClusterVersion::OLDEST_SERVED`, a node replays and replicates but does no work of its own.
//! The version never decreases, so code that has passed one of these gates needs no further check.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{ClusterVersion, Failure, NotDone, Rejection};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, select};

/// The version has no effect of its own. A new cluster waits this long at most for its first work.
const POLL_PERIOD: Duration = Duration::from_millis(20);

/// Runs `duty` once the group has a version that is served. Ends early if the node stops.
pub async fn once_served(
    group: Arc<dyn Consensus>,
    runtime: SharedRuntime,
    duty: impl Future<Output = ()>,
) {
    let mut effects = group.effects(|_| false);
    while !group.cluster().version.is_served() {
        if let Either::Left((None, _)) = select(effects.next(), runtime.sleep(POLL_PERIOD)).await {
            return;
        }
    }
    drop(effects);
    duty.await;
}

/// Refuses with `UpgradeRequired` if the group's committed version is below `required`, and with
/// `NotDone` if this node cannot learn that version within `timeout`.
pub async fn require_version(
    group: &dyn Consensus,
    runtime: &SharedRuntime,
    required: ClusterVersion,
    timeout: Duration,
) -> Result<(), Failure> {
    if group.cluster().version >= required {
        return Ok(());
    }
    let deadline = runtime.elapsed() + timeout;
    // The upgrade may have been committed through another node a moment ago.
    group.barrier(timeout).await?;
    // The first leader of a new group confirms reads before it has chosen the version.
    while group.cluster().version == ClusterVersion::default() {
        if runtime.elapsed() >= deadline {
            return Err(Failure::NotDone(NotDone::NoLeader));
        }
        runtime.sleep(POLL_PERIOD).await;
    }
    match group.cluster().version {
        current if current >= required => Ok(()),
        current => Err(Rejection::UpgradeRequired { required, current }.into()),
    }
}
