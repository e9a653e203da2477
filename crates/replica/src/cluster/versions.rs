//! Keeps the cluster version within what the members support: at creation and when a node joins.
//!
//! Not here: raising it (crate `service`), what a version means (crate `engine`).
//! Invariant: a node becomes a voter only after it confirmed the cluster version.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{ClusterState, ClusterVersion, NodeId};
use bessemer_seam::consensus::MembershipError;

use crate::cluster::probes::{check, check_members};
use crate::shared::Shared;
use crate::world::World;

/// How soon a joining node that did not respond is asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The version for a new group: the highest that every reachable member supports.
pub(crate) async fn initial<W: World>(shared: &Arc<Shared<W>>) -> ClusterVersion {
    let checks = check_members(shared).await;
    let polled = |node| Some(shared.directory.contact(node)?.report.program.cluster_version_max);
    // A slow member may have responded to a poll, but not in time for the check.
    let supported = checks
        .into_iter()
        .filter_map(|member| member.cluster_version_max.or_else(|| polled(member.node)));
    supported.fold(shared.options.cluster_version_max, Ord::min)
}

/// Asks `node` once whether it supports the cluster version. `Ok(false)` if it did not respond.
pub(crate) async fn check_joining<W: World>(
    shared: &Arc<Shared<W>>,
    node: NodeId,
    address: &str,
) -> Result<bool, MembershipError> {
    let supported = check(shared, node, address).await.cluster_version_max;
    let required = shared.progress.get().cluster.version;
    match supported {
        Some(supported) if supported < required => {
            Err(MembershipError::NodeTooOld { node, supported, required })
        }
        supported => Ok(supported.is_some()),
    }
}

/// Asks until `node` responds. The caller bounds the time.
pub(crate) async fn confirm_joining<W: World>(
    shared: &Arc<Shared<W>>,
    node: NodeId,
    address: &str,
) -> Result<(), MembershipError> {
    while !check_joining(shared, node, address).await? {
        if !shared.role.leading() {
            return Err(MembershipError::NotLeader { leader: shared.role.get().leader });
        }
        shared.runtime.sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

/// Logs how the cluster's version and settings differ from `known`, and updates that. Stops a
/// replica whose cluster is above `cluster_version_max`, as an older program would stop.
pub(crate) fn observe<W: World>(shared: &Shared<W>, known: &mut ClusterState) {
    let (group, cluster) = (shared.options.group, shared.progress.get().cluster);
    let (before, version) = (std::mem::replace(known, cluster), cluster.version);
    if version != before.version {
        tracing::info!(%group, %version, "the cluster version changed");
    }
    if cluster.lease != before.lease {
        tracing::info!(%group, lease_ms = cluster.lease.0, "the cluster settings changed");
    }
    if cluster.rewound > before.rewound {
        let rewound_ms = cluster.rewound.0 - before.rewound.0;
        tracing::info!(%group, rewound_ms, "log time was set back");
    }
    let max = shared.options.cluster_version_max;
    if version > max && shared.fatal.get().is_none() {
        shared.fatal.report(format_args!(
            "the cluster is at version {version}, but this node supports versions up to {max}"
        ));
    }
}
