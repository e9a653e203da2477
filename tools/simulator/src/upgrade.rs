//! A rolling upgrade from the oldest served cluster version while faults happen.
//!
//! Not here: checks. A node stops if the version is raised above what its program supports, which
//! fails the run, and the oracle replays the log across the change of version.

pub(crate) mod busy;

use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_model::{ClusterCommand, ClusterVersion, Command};
use bessemer_service::Caller;

use crate::cluster::{Cluster, Death};
use crate::seed::Rng;

/// Longer than an upgrade can take: two barriers, the check, and a proposal to each group.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(20);

/// Installs the program of the oldest served version on every machine. Call it before they start.
pub fn prepare(cluster: &Cluster) {
    for node in cluster.nodes() {
        cluster.install(node, ClusterVersion::OLDEST_SERVED);
    }
}

/// Restarts one node after the other with the new program, and tries to raise the version after
/// each, until it is raised or virtual time `until` has come.
pub async fn run(cluster: Cluster, until: Duration, mut rng: Rng) {
    let mut old = cluster.nodes();
    loop {
        cluster.sim.sleep(Duration::from_millis(rng.between(100, 1_500))).await;
        if cluster.sim.now() >= until {
            return;
        }
        if !old.is_empty() {
            let node = old.swap_remove(rng.below(old.len() as u64) as usize);
            cluster.install(node, ClusterVersion::NEWEST);
            if cluster.life(node).is_some() {
                cluster.kill(node, Death::Process, Duration::ZERO);
            }
            cluster.sim.sleep(Duration::from_millis(rng.below(1_000))).await;
        }
        let Some(door) = cluster.doors.door(cluster.doors.any(&mut rng)) else { continue };
        let (is_busy, rng) = (old.is_empty() && rng.chance(800_000), rng.fork());
        let upgrade = cluster.doors.call(door, UPGRADE_TIMEOUT, |node| {
            Box::pin(async move {
                let upgrade = node.service().upgrade_cluster(Caller::admin());
                if is_busy { busy::surround(&node, upgrade, rng).await } else { upgrade.await }
            })
        });
        let result = upgrade.await;
        cluster.sim.note(format_args!("upgrade: {result:?}"));
        if matches!(result, Some(Ok(upgraded)) if upgraded.to == ClusterVersion::NEWEST) {
            return;
        }
    }
}

/// Counts the upgrades in `log` that have a node's command before and after them in their entry.
pub fn in_busy_entries(log: &[Applied]) -> u64 {
    let is_busy = |three: &&[Applied]| {
        matches!(three[1].request.command, Command::Cluster(ClusterCommand::Upgrade { .. }))
            && three.iter().all(|one| one.index == three[1].index && one.lane.is_some())
    };
    log.windows(3).filter(is_busy).count() as u64
}
