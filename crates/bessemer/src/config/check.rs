//! Relations between keys, and bounds that a type cannot say.
//!
//! Not here: types (`keys.rs`). Each message names the key and what to write instead.

use std::collections::BTreeSet;
use std::path::Path;

use bessemer_host::telemetry::parse_level;
use bessemer_model::RunnerId;
use bessemer_model::limits::{
    POOL_NAME_BYTES_MAX, RUNNER_ID_BYTES_MAX, RUNNER_POOLS_MAX, RUNNER_SLOTS_MAX,
};
use bessemer_transport::greeting::TOKENS_MAX;

use super::drain::DELAY_MS_MAX;
use super::memory;
use super::{Names, NodeConfig, RunnerConfig};

/// Shorter tokens can be guessed.
const ADMIN_TOKEN_BYTES_MIN: usize = 16;
const CLUSTER_ID_BYTES_MAX: usize = 64;
/// Each costs every node memory, and a message to every peer ten times a second.
const GROUPS_MAX: usize = 16;
/// More is a slip of the pen: each takes memory.
const THREADS_MAX: usize = 256;
/// A segment must hold the largest entry with room to spare.
const LOG_SEGMENT_BYTES_MIN: u64 = 16 << 20;
/// Smaller ones are flushed all the time.
const MEMTABLE_BYTES_MIN: usize = 4 << 20;
/// The kernel's.
const CPU_WEIGHT_MAX: u64 = 10_000;
/// Draining longer than this breaks the promise of SIGTERM: ten seconds.
const DRAIN_MS_MAX: u64 = 10_000;
/// With what the log adds, a request of this size stays below `COMMAND_BYTES_MAX`; where it does
/// not (very many tiny messages), it is refused whole.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The first thing wrong with `config`.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    identity(config)?;
    super::tls::check_keys(config)?;
    addresses(config)?;
    super::beanstalkd::check(config)?;
    members(config)?;
    timing(config)?;
    sizes(config)?;
    parse_level(&config.log_level)?;
    super::metrics::check(config)?;
    super::backup::check(config)?;
    runner(config)
}

fn runner(config: &NodeConfig) -> Result<(), String> {
    if config.runner_slots > RUNNER_SLOTS_MAX {
        return Err(format!("runner_slots must be 0 to {RUNNER_SLOTS_MAX}"));
    }
    if (1..config.groups).contains(&(config.runner_slots as usize)) {
        let groups = config.groups;
        return Err(format!(
            "runner_slots must be 0 or at least {groups}: each Raft group needs a slot"
        ));
    }
    pools("runner_pools", &config.runner_pools)?;
    stacks("runner_stacks", &config.runner_stacks)?;
    images(&config.container_engine, &config.container_images)?;
    config.container_credential_helpers.credential_helpers()?;
    config.warm_settings()?;
    config.task_equipment()?;
    memory::check(config.task_memory_bytes_max, config.task_memory_total_bytes)?;
    tasks(config.task_processes_max, config.task_cpu_weight)
}

/// The first thing wrong with the configuration of a machine that only runs tasks.
pub fn check_runner(config: &RunnerConfig) -> Result<(), String> {
    let nodes = &config.nodes.0;
    if nodes.is_empty() {
        return Err("nodes is missing; list the cluster's nodes as https://host:port".to_owned());
    }
    if let Some(wrong) = nodes.iter().find(|node| !is_node_url(node)) {
        return Err(format!("nodes: {wrong:?} is not host:port or https://host:port"));
    }
    for (key, path) in [("token_file", &config.token_file), ("data_dir", &config.data_dir)] {
        if path.as_os_str().is_empty() {
            return Err(format!("{key} is missing"));
        }
    }
    let name = RunnerId::new(&*config.name);
    if config.name.len() > RUNNER_ID_BYTES_MAX || name.is_of_node() {
        return Err(format!(
            "name must have 1 to {RUNNER_ID_BYTES_MAX} bytes and must not start with `node-`"
        ));
    }
    if !(1..=RUNNER_SLOTS_MAX).contains(&config.slots) {
        return Err(format!("slots must be 1 to {RUNNER_SLOTS_MAX}"));
    }
    parse_level(&config.log_level)?;
    pools("pools", &config.pools.0)?;
    stacks("stacks", &config.stacks)?;
    images(&config.container_engine, &config.container_images)?;
    config.container_credential_helpers.credential_helpers()?;
    config.warm_settings()?;
    config.task_equipment()?;
    memory::check(config.task_memory_bytes_max, config.task_memory_total_bytes)?;
    tasks(config.task_processes_max, config.task_cpu_weight)
}

fn stacks(key: &str, stacks: &Names) -> Result<(), String> {
    stacks.stacks().map(drop).map_err(|why| format!("{key}: {why}"))
}

fn images(engine: &str, images: &Names) -> Result<(), String> {
    images
        .containers(engine, Path::new(""))
        .map(drop)
        .map_err(|why| format!("container_images: {why}"))
}

fn pools(key: &str, pools: &[String]) -> Result<(), String> {
    let fits = |pool: &String| (1..=POOL_NAME_BYTES_MAX).contains(&pool.len());
    if !(1..=RUNNER_POOLS_MAX).contains(&pools.len()) || !pools.iter().all(fits) {
        return Err(format!(
            "{key} must be 1 to {RUNNER_POOLS_MAX} names of 1 to {POOL_NAME_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

fn tasks(processes_max: u64, cpu_weight: u64) -> Result<(), String> {
    if !(1..=CPU_WEIGHT_MAX).contains(&cpu_weight) {
        return Err(format!("task_cpu_weight must be 1 to {CPU_WEIGHT_MAX}"));
    }
    if processes_max < 4 {
        return Err("task_processes_max must be at least 4".to_owned());
    }
    Ok(())
}

fn identity(config: &NodeConfig) -> Result<(), String> {
    if config.node_id == 0 {
        return Err("node_id is missing; give each node a unique id, 1 or higher".to_owned());
    }
    if !(1..=GROUPS_MAX).contains(&config.groups) {
        return Err(format!("groups must be 1 to {GROUPS_MAX}"));
    }
    let name = config.cluster_name();
    if config.cluster_id.is_empty() || name.len() > CLUSTER_ID_BYTES_MAX {
        let bytes_max = CLUSTER_ID_BYTES_MAX - (name.len() - config.cluster_id.len());
        return Err(format!("cluster_id must have 1 to {bytes_max} bytes"));
    }
    if config.data_dir.as_os_str().is_empty() {
        return Err("data_dir is missing; set it to a directory on persistent storage".to_owned());
    }
    if let Some(token) = config.admin_tokens().find(|token| token.len() < ADMIN_TOKEN_BYTES_MIN) {
        let bytes = token.len();
        return Err(format!(
            "admin_token has {bytes} bytes; at least {ADMIN_TOKEN_BYTES_MIN} are required"
        ));
    }
    if config.admin_tokens().count() > TOKENS_MAX {
        return Err(format!("admin_token has more than {TOKENS_MAX} lines"));
    }
    Ok(())
}

fn addresses(config: &NodeConfig) -> Result<(), String> {
    let is_exposed = !config.peer_listen.ip().is_loopback() && !config.requires_peer_tls();
    if is_exposed && config.admin_tokens().next().is_none() {
        return Err("admin_token is missing; it is required when peer_listen is not a loopback \
                    address, unless nodes use peer_tls_cert_file with peer_tls_mode require"
            .to_owned());
    }
    if is_exposed && !config.insecure_peers {
        return Err(format!(
            "peer_listen {} is not a loopback address, and peer traffic is not encrypted. Set \
             peer_tls_cert_file with peer_tls_mode require, or insecure_peers = true on a trusted \
             network or while moving to TLS",
            config.peer_listen
        ));
    }
    for (key, advertised, listen) in [
        ("http_advertise", &config.http_advertise, config.http_listen),
        ("peer_advertise", &config.peer_advertise, config.peer_listen),
    ] {
        if advertised.is_empty() && listen.ip().is_unspecified() {
            return Err(format!("{key} is missing; it is required when listening on {listen}"));
        }
        if !advertised.is_empty() && !is_host_port(advertised) {
            return Err(format!("{key} {advertised:?} is not host:port"));
        }
    }
    let has_tls = !config.tls_cert_file.as_os_str().is_empty();
    if !config.http_listen.ip().is_loopback() && !has_tls && !config.tls_allow_plaintext {
        return Err(format!(
            "http_listen {} is not a loopback address, and tokens and messages would cross the \
             network in clear text. Set tls_cert_file and tls_key_file, or tls_allow_plaintext = true \
             on a trusted network",
            config.http_listen
        ));
    }
    Ok(())
}

/// `host:port`, or a URL without a path.
fn is_node_url(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else { return is_host_port(text) };
    let has_port = rest.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let rest = rest.trim_end_matches('/');
    let is_authority = !rest.is_empty() && !rest.contains(['/', '?', '#', '@']);
    matches!(scheme, "http" | "https") && is_authority && (!has_port || is_host_port(rest))
}

fn is_host_port(text: &str) -> bool {
    text.rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p > 0))
}

fn members(config: &NodeConfig) -> Result<(), String> {
    let mut ids = BTreeSet::new();
    for member in &config.members {
        if member.id == 0 {
            return Err("members: ids must be 1 or higher".to_owned());
        }
        if !ids.insert(member.id) {
            return Err(format!("members: duplicate id {}", member.id));
        }
        for address in [&member.peer, &member.http] {
            if !is_host_port(address) {
                return Err(format!("members: {address:?} of node {} is not host:port", member.id));
            }
        }
    }
    if !ids.is_empty() && !ids.contains(&config.node_id) {
        return Err(format!(
            "members does not include this node ({}). Add it, or leave members empty to join an \
             existing cluster",
            config.node_id
        ));
    }
    Ok(())
}

fn timing(config: &NodeConfig) -> Result<(), String> {
    if config.heartbeat_ms == 0 || config.election_ms_min < 3 * config.heartbeat_ms {
        return Err(format!(
            "election_ms_min {} must be at least three times heartbeat_ms {}, to avoid \
             spurious elections",
            config.election_ms_min, config.heartbeat_ms
        ));
    }
    if config.election_ms_max <= config.election_ms_min {
        return Err("election_ms_max must be larger than election_ms_min".to_owned());
    }
    if !(1_000..=DRAIN_MS_MAX).contains(&config.drain_ms_max) {
        return Err(format!("drain_ms_max must be 1000 to {DRAIN_MS_MAX}"));
    }
    if config.drain_delay_ms > DELAY_MS_MAX {
        return Err(format!("drain_delay_ms must be 0 to {DELAY_MS_MAX}"));
    }
    if config.request_wait_ms_max == 0 {
        return Err("request_wait_ms_max must be at least 1".to_owned());
    }
    Ok(())
}

fn sizes(config: &NodeConfig) -> Result<(), String> {
    if config.threads > THREADS_MAX {
        return Err(format!("threads must be 1 to {THREADS_MAX}, or 0 for one per CPU core"));
    }
    if config.log_segment_bytes < LOG_SEGMENT_BYTES_MIN {
        return Err(format!("log_segment_bytes must be at least {LOG_SEGMENT_BYTES_MIN}"));
    }
    if config.log_bytes_max < 2 * config.log_segment_bytes {
        return Err("log_bytes_max must be at least twice log_segment_bytes".to_owned());
    }
    if config.memtable_bytes / config.groups < MEMTABLE_BYTES_MIN {
        return Err(format!("memtable_bytes must be at least {MEMTABLE_BYTES_MIN} for each group"));
    }
    if config.connections_max == 0 {
        return Err("connections_max must be at least 1".to_owned());
    }
    if !matches!(config.request_bytes_max, 0 | 1024..=REQUEST_BYTES_MAX) {
        return Err(format!("request_bytes_max must be 1024 to {REQUEST_BYTES_MAX}, or 0"));
    }
    Ok(())
}
