//! Checks the engine's invariants on stored state.
//!
//! It reads past the simulated disk, so it takes no virtual time and draws no random number.

use bessemer_engine::{invariants, read};

use crate::cluster::Cluster;
use crate::mishaps::{Kind, Mishaps};

/// Per group and check, so that other checks still have room in the report.
const VIOLATIONS_MAX: usize = 3;

/// Checks the most advanced replica of each group.
pub fn check(cluster: &Cluster, when: &str, mishaps: &mut Mishaps) {
    for group in 0..cluster.settings.groups {
        let states = cluster.nodes().into_iter().map(|node| cluster.states(node)[group].map());
        let newest = states.max_by_key(|state| read::group(state).ok().map(|it| it.applied));
        let problems = match invariants::check(&newest.expect("a cluster has nodes")) {
            Ok(found) => found.iter().take(VIOLATIONS_MAX).map(ToString::to_string).collect(),
            Err(fault) => vec![fault.to_string()],
        };
        mishaps.looked(Kind::Invariants, 1);
        for problem in problems {
            mishaps.blame(Kind::Invariants, format!("group {group}, {when}: {problem}"));
        }
    }
}
