//! Opens what a node keeps on disk: the directory's identity, the log, the state.
//!
//! Not here: replay (crate `replica`). Everything blocks, so it runs off the async threads.

use bessemer_log::{Log, LogOptions};
use bessemer_model::{ClusterVersion, DataId, GroupId, NodeId};
use bessemer_storage::disk::FileDisk;
use bessemer_storage::{Boot, LOG_DIR, RocksStore, STATE_DIR, StorageOptions, log_end, open_boot};

use super::Machine;
use super::durable_end::{self, EndRecorder};
use crate::config::NodeConfig;
use crate::exit::{Exit, ended};
use crate::open_files::Budget;
use crate::random::random_bytes;

/// A node's directory, claimed and opened.
pub struct Opened {
    pub boot: Boot,
    pub log: Log<FileDisk>,
    pub end_recorder: EndRecorder,
    /// The state of each group, in their order.
    pub states: Vec<RocksStore>,
}

/// Claims `data_dir`, counts the opening durably, opens the log. Refuses with `Exit::Fatal` what
/// no restart will mend: a foreign or damaged directory.
pub async fn open(config: &NodeConfig, files: Budget) -> anyhow::Result<Opened> {
    let config = config.clone();
    let opening = tokio::task::spawn_blocking(move || open_blocking(&config, files));
    opening.await.expect("opening does not panic and is not aborted")
}

fn open_blocking(config: &NodeConfig, files: Budget) -> anyhow::Result<Opened> {
    let dir = &config.data_dir;
    if config.runner_slots > 0 {
        let isolation = config.task_isolation().map_err(|why| ended(Exit::Usage, why))?;
        crate::shim::check_isolation(isolation.as_ref(), &config.task_cgroup)?;
    }
    Machine::make_private(dir, |name| {
        let is_state = (0..config.groups).any(|group| name == state_dir(group));
        let name = name.strip_suffix(".new").unwrap_or(name);
        is_state || [LOG_DIR, log_end::FILE, "node", "runner", "lock"].contains(&name)
    });
    let new_data = DataId(u64::from_le_bytes(random_bytes()));
    let boot = open_boot(dir, NodeId(config.node_id), &config.cluster_name(), new_data)
        .map_err(|e| failed(config, "the node identity", e.into()))?;
    let log = open_log(config, boot.data)?;
    let states = open_states(config, files)?;
    let end_recorder = EndRecorder::start(dir.clone(), boot.data, log.clone())
        .map_err(|e| failed(config, "the log", e.into()))?;
    Ok(Opened { boot, log, end_recorder, states })
}

fn failed(config: &NodeConfig, what: &str, error: anyhow::Error) -> anyhow::Error {
    ended(Exit::Fatal, format!("cannot open {what} in {}: {error:#}", config.data_dir.display()))
}

/// The caller holds the data directory, whose identity is `data`.
pub fn open_log(config: &NodeConfig, data: DataId) -> anyhow::Result<Log<FileDisk>> {
    let end = durable_end::read(&config.data_dir, data);
    let end = end.map_err(|e| failed(config, "the log", e.into()))?;
    let disk = FileDisk::open(&config.data_dir.join(LOG_DIR));
    let disk = disk.map_err(|e| failed(config, "the log", e.into()))?;
    let options = LogOptions {
        segment_bytes: config.log_segment_bytes,
        cache_bytes: config.log_cache_bytes,
        low_water_bytes: config.disk_low_water_bytes,
        salt: u64::from_le_bytes(random_bytes()),
        ..LogOptions::default()
    };
    let (log, recovered) =
        Log::reopen(disk, options, end).map_err(|e| failed(config, "the log", e.into()))?;
    tracing::info!(?recovered, "log opened");
    Ok(log)
}

/// The caller holds the data directory.
pub fn open_states(config: &NodeConfig, files: Budget) -> anyhow::Result<Vec<RocksStore>> {
    // Each group has its share of the memory.
    let storage = StorageOptions {
        block_cache_bytes: config.block_cache_bytes / config.groups,
        memtable_bytes_total: config.memtable_bytes / config.groups,
        open_files_max: files.table_files_max,
        ..StorageOptions::default()
    };
    let open = |group| RocksStore::open(&config.data_dir.join(state_dir(group)), storage);
    let states = (0..config.groups).map(open).collect::<Result<_, _>>();
    states.map_err(|e: std::io::Error| failed(config, "the state", e.into()))
}

/// The lowest cluster version in the data directory, if this release does not serve it. The node
/// may be running, so nothing is claimed or changed.
pub fn unserved_version(config: &NodeConfig) -> std::io::Result<Option<ClusterVersion>> {
    // A running node can delete a file, for example in a compaction, after the read has listed it.
    const READS_MAX: usize = 5;
    let read = || read_unserved_version(config);
    (1..READS_MAX).find_map(|_| read().ok()).map_or_else(read, Ok)
}

fn read_unserved_version(config: &NodeConfig) -> std::io::Result<Option<ClusterVersion>> {
    let (mut versions, log) = (Vec::new(), config.data_dir.join(LOG_DIR));
    for group in 0..config.groups {
        let state = RocksStore::peek(&config.data_dir.join(state_dir(group)))?;
        // A restored node has no log until its first start, and its version is served.
        if let Some(state) = state.filter(|_| log.exists()) {
            let (log, group) = (FileDisk::open(&log)?, GroupId(group as _));
            versions.extend(bessemer_replica::unserved_version(state, &log, group)?);
        }
    }
    Ok(versions.into_iter().min())
}

/// `state` for the first group, then `state-1` and so on.
fn state_dir(group: usize) -> String {
    if group == 0 { STATE_DIR.to_owned() } else { format!("{STATE_DIR}-{group}") }
}
