//! `bessemer bench limit`: what the disks of a cluster alone allow.
//!
//! Not here: agreement, requests, a network. As many writers as there are nodes, on this machine, each
//! with a log and a map like a node's: for each group of messages that were posted, reserved and
//! acknowledged one log entry, one sync, and one write to the map; the map is written while the
//! next entry is synced. `bench queue` on the same machine is measured against this.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use bessemer_log::{Log, LogOptions};
use bessemer_model::GroupId;
use bessemer_seam::kv::{Kv, Table, WriteBatch};
use bessemer_storage::disk::FileDisk;
use bessemer_storage::{RocksKv, StorageOptions};
use bytes::Bytes;
use serde::Serialize;

use crate::commands::output;
use crate::exit::{Exit, ended};
use crate::random::{random_bytes, random_hex};
use crate::world::log_driver::LogDriver;

const GROUP: GroupId = GroupId(0);
/// What the log holds of a message beside its body: three requests with their ids.
const REQUESTS_BYTES: usize = 300;
/// A message's row in the map, beside its body.
const ROW_BYTES: usize = 48;
/// Entries after which the log forgets what is older.
const PURGE_EVERY: u64 = 256;

#[derive(Clone, Debug, clap::Args)]
pub struct LimitArgs {
    /// Messages per log entry, 1 to 10000.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub group: u64,
    /// Number of simulated nodes that write concurrently, 1 to 9.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=9))]
    pub nodes: u64,
    /// Message size in bytes.
    #[arg(long, default_value_t = 1024)]
    pub size: usize,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 10)]
    pub secs: u64,
    /// Directory on the disk to measure. The benchmark removes its files afterwards.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
}

#[derive(Debug, Serialize)]
struct Report {
    group: u64,
    nodes: u64,
    body_bytes: usize,
    secs: u64,
    /// Messages posted, reserved and acknowledged, on the slowest of the writers.
    messages_per_s: f64,
    syncs_per_s: f64,
}

/// Removes what the measurement wrote, also when it fails.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, dir = %self.0.display(), "cannot remove what the bench wrote");
        }
    }
}

/// Blocks until it has measured.
pub fn run(args: &LimitArgs, json: bool) -> anyhow::Result<()> {
    if args.secs == 0 || args.size > 1 << 20 {
        return Err(ended(Exit::Usage, "--secs must be at least 1, --size at most 1048576"));
    }
    let scratch = Scratch(args.dir.join(format!("bessemer-limit-{}", random_hex::<4>())));
    let writers: Vec<_> = (0..args.nodes)
        .map(|node| {
            let (dir, args) = (scratch.0.join(node.to_string()), args.clone());
            thread::spawn(move || write(&dir, &args))
        })
        .collect();
    let mut entries = u64::MAX;
    for writer in writers {
        let written = writer.join().map_err(|_| anyhow!("a writer panicked"))?;
        entries = entries.min(written.context("the storage failed")?);
    }
    let per_s = entries as f64 / args.secs as f64;
    let report = Report {
        group: args.group,
        nodes: args.nodes,
        body_bytes: args.size,
        secs: args.secs,
        messages_per_s: (per_s * args.group as f64).round(),
        syncs_per_s: per_s.round(),
    };
    output::print(if json { serde_json::to_string(&report)? } else { text(&report) });
    Ok(())
}

fn text(report: &Report) -> String {
    let Report { group, nodes, body_bytes, messages_per_s, syncs_per_s, .. } = report;
    format!(
        "{nodes} nodes' storage alone, groups of {group}, {body_bytes} bytes: {messages_per_s:.0} \
         messages/s, {syncs_per_s:.0} syncs/s"
    )
}

/// One node's storage; gives the entries it wrote in time.
fn write(dir: &Path, args: &LimitArgs) -> anyhow::Result<u64> {
    let salt = u64::from_le_bytes(random_bytes());
    let disk = FileDisk::open(&dir.join("log"))?;
    let (log, _) = Log::open(disk, LogOptions { salt, ..LogOptions::default() })?;
    let mut driver = LogDriver::start(&log, |error| tracing::error!(%error, "the log failed"))?;
    let map = RocksKv::open(&dir.join("map"), StorageOptions::default())?;
    let bytes = args.group as usize * (args.size + REQUESTS_BYTES);
    let entry: Bytes = random_bytes::<32>().into_iter().cycle().take(bytes).collect();
    let body: Vec<u8> = entry[..args.size].to_vec();
    let end = Instant::now() + Duration::from_secs(args.secs);
    let mut written = 0;
    while Instant::now() < end {
        let (sender, synced) = mpsc::channel();
        let done = move |result| {
            // Whoever measures waits for it, or has failed.
            let _ = sender.send(result);
        };
        log.group(GROUP).append(vec![(written, entry.clone())], Box::new(done));
        if written > 0 {
            map.write(rows(written - 1, args.group, &body))?;
        }
        synced.recv().context("the log ended")??;
        written += 1;
        if written.is_multiple_of(PURGE_EVERY) {
            log.group(GROUP).purge(written - PURGE_EVERY / 2, Vec::new());
        }
    }
    driver.stop();
    Ok(written)
}

/// What an entry does to the map: its messages come, and those of the one before go.
fn rows(entry: u64, group: u64, body: &[u8]) -> WriteBatch {
    let mut batch = WriteBatch::default();
    for message in entry * group..(entry + 1) * group {
        let key = message.to_be_bytes();
        batch.put(Table::Row, key, vec![0; ROW_BYTES]);
        batch.put(Table::Index, key, Vec::new());
        batch.put(Table::Body, key, body);
        if let Some(gone) = message.checked_sub(group) {
            let key = gone.to_be_bytes();
            batch.delete(Table::Row, key);
            batch.delete(Table::Index, key);
            batch.delete_once(Table::Body, key);
        }
    }
    batch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_measures_and_leaves_nothing_behind() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().to_owned();
        run(&LimitArgs { group: 3, nodes: 2, size: 10, secs: 1, dir }, true).unwrap();
        assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
