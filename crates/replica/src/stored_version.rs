//! The cluster version of a node's data, read without starting or stopping the node.

use std::io;

use bessemer_engine::{Engine, decode_batch};
use bessemer_log::peek_entries;
use bessemer_model::{BootCount, ClusterCommand, ClusterVersion, Command, GroupId, NodeId};
use bessemer_seam::kv::Kv;
use bessemer_seam::log_disk::LogDisk;
use bytes::Bytes;
use openraft::EntryPayload;

use crate::raft::codec::decode_record;

/// The version of `group` if that is below the oldest served one. `None` also for a group that was
/// never initialized. `flushed` is its state as it is on disk. Blocks, and changes nothing.
pub fn unserved_version<K: Kv, D: LogDisk>(
    flushed: K,
    log: &D,
    group: GroupId,
) -> io::Result<Option<ClusterVersion>> {
    let engine = Engine::open(flushed, group, NodeId(0), BootCount(0)).map_err(io::Error::other)?;
    let mut version = engine.applied().cluster.version;
    if !version.is_served() {
        // The state is flushed only every few seconds, so the log can hold a later version.
        let visit = |of: GroupId, record: &[u8]| {
            if of == group {
                version = version.max(version_set_by(record).unwrap_or_default());
            }
        };
        peek_entries(log, visit).map_err(io::Error::other)?;
    }
    Ok(Some(version).filter(|it| !it.is_served() && *it != ClusterVersion::default()))
}

/// The highest version that the commands of a log record set.
fn version_set_by(record: &[u8]) -> Option<ClusterVersion> {
    let entry = decode_record(Bytes::copy_from_slice(record)).ok()?;
    let EntryPayload::Normal(data) = entry.payload else { return None };
    let requests = decode_batch(data.batch()).ok()?.parts.into_iter().flat_map(|it| it.requests);
    let versions = requests.filter_map(|request| match request.command {
        Command::InitGroup { cluster_version, .. } => Some(ClusterVersion(cluster_version)),
        Command::Cluster(ClusterCommand::Upgrade { to }) => Some(to),
        _ => None,
    });
    versions.max()
}
