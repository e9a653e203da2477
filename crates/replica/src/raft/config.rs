//! openraft's configuration from ours.

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::options::ReplicaOptions;

/// What openraft is told. Snapshots and purging are ours alone (`retention.rs`).
pub(crate) fn raft_config(options: &ReplicaOptions) -> Result<Config, ConfigError> {
    let config = Config {
        cluster_name: options.cluster_id.clone(),
        election_timeout_min: options.election_timeout_ms_min,
        election_timeout_max: options.election_timeout_ms_max,
        heartbeat_interval: options.heartbeat_interval_ms,
        // Ours bounds every step of a transfer; the whole of it may take long.
        install_snapshot_timeout: u64::from(u32::MAX),
        max_payload_entries: 4096,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // A restarted leader would campaign at once, without a pre-vote, and depose its successor.
        enable_leader_restore: Some(false),
        // With a bounded queue, a stalled state write would in the end block openraft's core, and
        // with it heartbeats and votes. A queued command names a range of entries and holds none.
        enable_unbounded_state_machine_buffer: Some(true),
        ..Config::default()
    };
    config.validate()
}
