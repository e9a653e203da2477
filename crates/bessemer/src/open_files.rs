//! The limit on open files: raises it, and divides it so that clients cannot use it up.
//!
//! RocksDB and the log treat a file that cannot be opened as a disk failure, which stops the node.
//! Not here: the limits of tasks, which the shim sets for each of them.
//! Invariant: `Budget::needed` counts everything but client connections, at its upper bound.

use bessemer_storage::StorageOptions;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::{NodeConfig, RunnerConfig};

/// Standard streams, the runtime, listeners, configuration files, name lookups, and the connection
/// that each listener accepts only to refuse it.
const PROCESS_FILES: u64 = 48;
/// Connections to the ops port, and peer connections before their handshake: 64 each.
const OPS_AND_HANDSHAKE_FILES: u64 = 128;
/// Streams to and from one peer in one group, with room for those that are being replaced.
const PEER_FILES: u64 = 12;
/// Peers that are counted at least: `members` lists only those of the first start.
const PEERS_MIN: u64 = 4;
/// While a follower receives a snapshot, the log grows to this multiple of `log_bytes_max`.
const LOG_GROWTH: u64 = 8;
/// Log segments that are partly used or spare.
const LOG_EXTRA_FILES: u64 = 4;
/// Per group, beside the table cache: manifest, flushes, compactions, and the check of a snapshot.
const STATE_EXTRA_FILES: u64 = 96;
/// RocksDB does not accept a smaller table cache.
const TABLE_FILES_MIN: u64 = 20;
/// Pipes, log and process handle of one task.
const SLOT_FILES: u64 = 12;
/// Connections to the container engine and to warm containers.
const CONTAINER_FILES: u64 = 256;
/// Connections to push subscribers get this fraction of what is left for clients, within
/// `PUSH_FILES`: two thirds for requests in flight, and the rest for the pool.
const PUSH_SHARE: u64 = 8;
const PUSH_FILES: (u64, u64) = (24, 3072);
/// Workers' egress tunnels get this fraction of what is left for clients, up to `TUNNEL_FILES_MAX`.
/// Each connection may buffer 256 KiB.
const TUNNEL_SHARE: u64 = 8;
const TUNNEL_FILES_MAX: u64 = 4096;
/// Clients get at least this fraction of a limit that is too low for everything else.
const CLIENT_SHARE_MIN: u64 = 16;

/// Raises the soft limit to the hard limit. Returns the limit in force.
pub fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let limit = match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) => maximum,
        Err(error) => {
            tracing::warn!(%error, "cannot raise the soft limit on open files");
            current
        }
    };
    limit.unwrap_or(u64::MAX)
}

/// The files that a dedicated runner may need at once.
pub fn needed_by_runner(config: &RunnerConfig) -> u64 {
    let containers = if config.container_engine.is_empty() { 0 } else { CONTAINER_FILES };
    PROCESS_FILES + OPS_AND_HANDSHAKE_FILES + u64::from(config.slots) * SLOT_FILES + containers
}

/// How a node divides its limit on open files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// Client connections at once; at most the configured `connections_max`.
    pub connections_max: usize,
    /// beanstalkd connections at once; 0 without that listener.
    pub beanstalkd_connections_max: usize,
    /// Size of each group's RocksDB table cache.
    pub table_files_max: u32,
    /// Push requests in flight.
    pub push_requests_max: usize,
    /// Connections to push subscribers that are kept for reuse.
    pub push_pooled_max: usize,
    /// Sockets of workers' egress tunnels and their connections.
    pub tunnel_files_max: usize,
    /// Files needed for everything but client connections.
    pub needed: u64,
}

impl Budget {
    /// Raises the limit and divides it. Warns if that lowers `connections_max`.
    pub fn of_process(config: &NodeConfig) -> Budget {
        let limit = raise_limit();
        let budget = Budget::new(config, limit);
        let ample = Budget::new(config, u64::MAX);
        for (key, wanted, granted) in [
            ("connections_max", ample.connections_max, budget.connections_max),
            (
                "beanstalkd_connections_max",
                ample.beanstalkd_connections_max,
                budget.beanstalkd_connections_max,
            ),
        ] {
            if granted < wanted {
                tracing::warn!(
                    "the limit of {limit} open files lowers {key} from {wanted} to {granted}. Raise \
                     the hard limit to {} (LimitNOFILE, or ulimit -Hn), or lower {key}",
                    ample.total(),
                );
            }
        }
        if budget.total() > limit {
            tracing::warn!(
                "the limit of {limit} open files is too low: storage, peers and tasks may need {} \
                 under load, and the node stops if it runs out. Raise the hard limit",
                budget.needed,
            );
        }
        budget
    }

    /// The files needed with every client connection in use.
    pub fn total(&self) -> u64 {
        self.needed + self.connections_max as u64 + self.beanstalkd_connections_max as u64
    }

    /// Divides `limit`.
    pub fn new(config: &NodeConfig, limit: u64) -> Budget {
        let groups = config.groups as u64;
        let table_files_default = u64::from(StorageOptions::default().open_files_max);
        let table_files = (limit / 4 / groups).clamp(TABLE_FILES_MIN, table_files_default);
        let peers = PEERS_MIN.max(config.members.len() as u64);
        let containers = if config.container_engine.is_empty() { 0 } else { CONTAINER_FILES };
        let needed = PROCESS_FILES
            + OPS_AND_HANDSHAKE_FILES
            + groups * (table_files + STATE_EXTRA_FILES + peers * PEER_FILES)
            + LOG_GROWTH * config.log_bytes_max.div_ceil(config.log_segment_bytes)
            + LOG_EXTRA_FILES
            + u64::from(config.runner_slots) * SLOT_FILES
            + containers;
        let push_files =
            (limit.saturating_sub(needed) / PUSH_SHARE).clamp(PUSH_FILES.0, PUSH_FILES.1);
        let tunnel_files = (limit.saturating_sub(needed) / TUNNEL_SHARE).min(TUNNEL_FILES_MAX);
        let needed = needed + push_files + tunnel_files;
        let room = limit.saturating_sub(needed).max(limit / CLIENT_SHARE_MIN).max(1);
        let room = usize::try_from(room).unwrap_or(usize::MAX);
        // If both do not fit, beanstalkd gets a quarter, or what the API listener leaves.
        let beanstalkd = config.beanstalkd_address().map_or(0, |_| {
            let share = room.saturating_sub(config.connections_max).max(room / 4).max(1);
            config.beanstalkd_connections_max.min(share)
        });
        Budget {
            connections_max: config.connections_max.min(room - beanstalkd).max(1),
            beanstalkd_connections_max: beanstalkd,
            table_files_max: table_files as u32,
            push_requests_max: (push_files - push_files / 3) as usize,
            push_pooled_max: (push_files / 3) as usize,
            tunnel_files_max: tunnel_files as usize,
            needed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_storage_peers_and_tasks_leave() {
        let plain = NodeConfig::default();
        let large = NodeConfig { groups: 16, runner_slots: 100, ..NodeConfig::default() };
        for (config, limit) in [(&plain, 1_024), (&plain, 4_096), (&large, 8_192)] {
            let budget = Budget::new(config, limit);
            assert_eq!(budget.needed + budget.connections_max as u64, limit);
            assert!(budget.needed > u64::from(budget.table_files_max) * config.groups as u64);
            assert!(budget.connections_max as u64 > limit / 5, "{budget:?}");
        }
        let ample = Budget::new(&large, 65_536);
        assert_eq!((ample.connections_max, ample.table_files_max), (plain.connections_max, 512));
        assert_eq!((ample.push_requests_max, ample.push_pooled_max), (2048, 1024));
    }

    #[test]
    fn both_client_listeners_fit_in_the_limit() {
        let beanstalkd_listen = "127.0.0.1:11300".to_owned();
        let config = NodeConfig { beanstalkd_listen, ..NodeConfig::default() };
        let scarce = Budget::new(&config, 4_096);
        assert_eq!(scarce.total(), 4_096);
        assert!((500..scarce.connections_max).contains(&scarce.beanstalkd_connections_max));
        let ample = Budget::new(&config, 65_536);
        assert_eq!((ample.connections_max, ample.beanstalkd_connections_max), (20_000, 10_000));
    }

    #[test]
    fn a_limit_that_is_too_low_still_admits_some_clients() {
        let budget = Budget::new(&NodeConfig::default(), 256);
        assert_eq!((budget.connections_max, budget.table_files_max), (16, 64));
    }
}
