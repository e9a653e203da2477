//! What a node counts beside its doors: log, agreement, process.
//!
//! Not here: requests (crate `gateway`). Every metric is read when it is asked for; labels are few:
//! version, pool, step, and the group where there are several. Names: `bessemer_` first, base unit last; counters get `_total` when written.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bessemer_gateway::label_value;
use bessemer_log::{Log, LogStats};
use bessemer_model::ClusterVersion;
use bessemer_model::work::Resource;
use bessemer_replica::{Replica, ReplicaMetrics};
use bessemer_seam::consensus::{ClusterStatus, Consensus};
use bessemer_seam::cpu::{self, Step};
use bessemer_service::{PoolView, Service};
use bessemer_storage::CurrentState;
use bessemer_storage::disk::FileDisk;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use rustix::time::ClockId;

use crate::world::real::RealWorld;
use crate::world::tokio_runtime::read_clock;

/// Reads the parts of a node on each scrape.
pub struct NodeCollector {
    log: Log<FileDisk>,
    states: Vec<CurrentState>,
    replicas: Vec<Arc<Replica<RealWorld>>>,
    service: Arc<Service>,
}

/// Adds the node's metrics to `registry`.
pub fn register(
    registry: &mut Registry,
    log: Log<FileDisk>,
    states: Vec<CurrentState>,
    replicas: Vec<Arc<Replica<RealWorld>>>,
    service: Arc<Service>,
) {
    cpu::count_by(|| read_clock(ClockId::ThreadCPUTime));
    let version = [("version", env!("CARGO_PKG_VERSION"))];
    registry.register(
        "bessemer_build",
        "Build information, with the label `version`",
        Info::new(version),
    );
    registry.register_collector(Box::new(NodeCollector { log, states, replicas, service }));
}

impl fmt::Debug for NodeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCollector").finish_non_exhaustive()
    }
}

impl Collector for NodeCollector {
    fn encode(&self, encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let mut out = Out { encoder };
        log(&mut out, &self.log.stats())?;
        let memtables: Vec<_> = self.states.iter().map(CurrentState::memtable_bytes).collect();
        out.gauges(
            "bessemer_state_memtable_bytes",
            "Size of the RocksDB write buffers",
            &memtables,
        )?;
        let statuses: Vec<_> = self.replicas.iter().map(|replica| replica.status()).collect();
        agreement(&mut out, &statuses)?;
        let version = |replica: &Arc<Replica<RealWorld>>| replica.cluster().version.0.into();
        versions(&mut out, &self.replicas.iter().map(version).collect::<Vec<u64>>())?;
        let metrics: Vec<_> = self.replicas.iter().map(|replica| replica.metrics()).collect();
        replicas(&mut out, &metrics)?;
        pools(&mut out, &self.service)?;
        paused(&mut out, &self.service)?;
        processor(&mut out)?;
        out.gauge(
            "bessemer_process_resident_memory_bytes",
            "Resident memory of the process",
            resident_bytes(),
        )
    }
}

struct Out<'a> {
    encoder: DescriptorEncoder<'a>,
}

impl Out<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: u64) -> Result<(), fmt::Error> {
        self.gauges(name, help, &[value])
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> Result<(), fmt::Error> {
        self.counters(name, help, &[value])
    }

    fn gauges(&mut self, name: &str, help: &str, of_groups: &[u64]) -> Result<(), fmt::Error> {
        let gauge = |value| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        self.each(name, help, of_groups.iter().copied().map(gauge))
    }

    fn counters(&mut self, name: &str, help: &str, of_groups: &[u64]) -> Result<(), fmt::Error> {
        self.each(name, help, of_groups.iter().copied().map(ConstCounter::new))
    }

    /// One metric for each value of `label`.
    fn by<'a, M: EncodeMetric>(
        &mut self,
        label: &str,
        name: &str,
        help: &str,
        all: impl Iterator<Item = (&'a str, M)>,
    ) -> Result<(), fmt::Error> {
        let mut all = all.peekable();
        let Some((_, first)) = all.peek() else { return Ok(()) };
        let kind = first.metric_type();
        let mut encoder = self.encoder.encode_descriptor(name, help, None, kind)?;
        for (value, metric) in all {
            metric.encode(encoder.encode_family(&[(label, label_value(value))])?)?;
        }
        Ok(())
    }

    /// One metric of each group, in their order: with their numbers as labels where there are several.
    fn each<M: EncodeMetric>(
        &mut self,
        name: &str,
        help: &str,
        of_groups: impl ExactSizeIterator<Item = M>,
    ) -> Result<(), fmt::Error> {
        let several = of_groups.len() > 1;
        let mut of_groups = of_groups.enumerate().peekable();
        let Some((_, first)) = of_groups.peek() else { return Ok(()) };
        let kind = first.metric_type();
        let mut encoder = self.encoder.encode_descriptor(name, help, None, kind)?;
        for (group, metric) in of_groups {
            if several {
                metric.encode(encoder.encode_family(&[("group", group)])?)?;
            } else {
                return metric.encode(encoder);
            }
        }
        Ok(())
    }
}

type OfPool = fn(&PoolView) -> u64;

/// Of all groups together.
fn pools(out: &mut Out<'_>, service: &Service) -> Result<(), fmt::Error> {
    // A state that cannot be read ends the node.
    let pools = service.pools_here().unwrap_or_default();
    let reserved: OfPool =
        |pool| pool.settings.reserved.iter().map(|one| u64::from(one.slots)).sum();
    let gauges: [(&str, &str, OfPool); 10] = [
        ("bessemer_pool_slots", "Task slots of the pool's runners that are not drained", |pool| {
            pool.slots().all.into()
        }),
        ("bessemer_pool_used_slots", "Slots of the pool that are in use", |pool| {
            pool.slots().used.into()
        }),
        (
            "bessemer_pool_waiting_tasks",
            "Unpaused tasks waiting in the pool, including those that queue workers would create",
            |pool| pool.demand.waiting,
        ),
        ("bessemer_pool_reserved_slots", "Slots of the pool reserved for projects", reserved),
        (
            "bessemer_pool_memory_bytes",
            "Memory that the pool's runners offer to tasks that declare theirs",
            |pool| u64::from(pool.offered.memory_mib()) << 20,
        ),
        (
            "bessemer_pool_declared_memory_bytes",
            "Memory that the tasks on the pool's runners declare",
            |pool| u64::from(pool.requested.memory_mib()) << 20,
        ),
        (
            "bessemer_pool_millicpus",
            "Thousandths of a CPU core that the pool's runners offer to tasks that request some",
            |pool| pool.offered.get(&Resource::Cpu).into(),
        ),
        (
            "bessemer_pool_requested_millicpus",
            "Thousandths of a CPU core that the tasks on the pool's runners request",
            |pool| pool.requested.get(&Resource::Cpu).into(),
        ),
        ("bessemer_pool_devices", "Devices of all kinds that the pool's runners offer", |pool| {
            pool.offered.devices().map(|(_, count)| u64::from(count)).sum()
        }),
        (
            "bessemer_pool_requested_devices",
            "Devices of all kinds that the tasks on the pool's runners have",
            |pool| pool.requested.devices().map(|(_, count)| u64::from(count)).sum(),
        ),
    ];
    for (name, help, value) in gauges {
        let gauge = |pool| ConstGauge::new(i64::try_from(value(pool)).unwrap_or(i64::MAX));
        out.by("pool", name, help, pools.iter().map(|(name, pool)| (name.as_str(), gauge(pool))))?;
    }
    let demands = pools.iter().map(|(name, pool)| {
        let slots = pool.demand.slots(service.group_count());
        (name.as_str(), ConstGauge::new(i64::try_from(slots).unwrap_or(i64::MAX)))
    });
    out.by(
        "pool",
        "bessemer_pool_demand_slots",
        "Slots that the pool could use now, for running tasks and those that limits allow to start",
        demands,
    )?;
    let counters: [(&str, &str, OfPool); 2] = [
        ("bessemer_pool_punctual_tasks", "Tasks that met the pool's start objective", |p| {
            p.punctual
        }),
        ("bessemer_pool_late_tasks", "Tasks that missed the pool's start objective", |pool| {
            pool.late
        }),
    ];
    for (name, help, value) in counters {
        let aims = pools.iter().filter(|(_, pool)| pool.settings.start_within.is_some());
        let counts = aims.map(|(name, pool)| (name.as_str(), ConstCounter::new(value(pool))));
        out.by("pool", name, help, counts)?;
    }
    Ok(())
}

fn paused(out: &mut Out<'_>, service: &Service) -> Result<(), fmt::Error> {
    let paused = service.paused();
    out.gauge(
        "bessemer_tasks_paused",
        "1 while task starts are paused in the whole cluster",
        paused.tasks.into(),
    )?;
    out.gauge(
        "bessemer_pushes_paused",
        "1 while push deliveries are paused in the whole cluster",
        paused.pushes.into(),
    )
}

fn processor(out: &mut Out<'_>) -> Result<(), fmt::Error> {
    let seconds = |time: Duration| ConstCounter::new(time.as_secs_f64());
    let steps = Step::ALL.into_iter().map(|(step, name)| (name, seconds(step.spent())));
    out.by(
        "step",
        "bessemer_step_cpu_seconds",
        "CPU time by request processing `step`, estimated by sampling",
        steps,
    )?;
    let whole = [seconds(read_clock(ClockId::ProcessCPUTime))].into_iter();
    out.each("bessemer_process_cpu_seconds", "CPU time of the process", whole)
}

fn log(out: &mut Out<'_>, stats: &LogStats) -> Result<(), fmt::Error> {
    out.counter("bessemer_log_drains", "Batched writes to the Raft log", stats.drains)?;
    out.counter("bessemer_log_syncs", "Disk syncs of the Raft log", stats.syncs)?;
    out.counter("bessemer_log_records", "Records written to the Raft log", stats.records)?;
    out.counter("bessemer_log_entries", "Entries written to the Raft log", stats.entries)?;
    out.counter("bessemer_log_written_bytes", "Bytes written to the Raft log", stats.bytes)?;
    out.counter(
        "bessemer_log_reads_cached",
        "Log entries read from the cache",
        stats.reads_cached,
    )?;
    out.counter("bessemer_log_reads_disk", "Log entries read from disk", stats.reads_disk)?;
    out.gauge("bessemer_log_queue_bytes", "Log bytes not yet synced", stats.queue_bytes as u64)?;
    out.gauge("bessemer_log_cache_bytes", "Size of the log cache", stats.cache_bytes as u64)?;
    out.gauge("bessemer_log_segments", "Log segment files in use", stats.segments as u64)?;
    out.gauge("bessemer_log_spare_segments", "Preallocated log segments", stats.spares as u64)?;
    out.gauge("bessemer_disk_free_bytes", "Free space on the log's disk", stats.free_bytes)?;
    out.gauges(
        "bessemer_disk_total_bytes",
        "Size of the log's disk",
        stats.total_bytes.as_slice(),
    )?;
    out.gauge(
        "bessemer_disk_low",
        "1 while requests that add data are rejected because disk space is low",
        u64::from(stats.low || stats.disk_full),
    )
}

fn agreement(out: &mut Out<'_>, groups: &[ClusterStatus]) -> Result<(), fmt::Error> {
    let of = |value: fn(&ClusterStatus) -> u64| groups.iter().map(value).collect::<Vec<u64>>();
    let leads = of(|status| u64::from(status.leader == Some(status.me)));
    let has_leader = of(|status| u64::from(status.health.is_healthy()));
    let members = of(|status| status.members.len() as u64);
    out.gauges("bessemer_raft_term", "Current Raft term", &of(|status| status.term))?;
    out.gauges("bessemer_raft_leads", "1 while this node is the leader", &leads)?;
    out.gauges(
        "bessemer_raft_has_leader",
        "1 while this node leads a quorum, or receives replication from a leader that does",
        &has_leader,
    )?;
    out.each(
        "bessemer_log_time_offset_seconds",
        "Log time minus this node's wall clock; positive when log time is ahead",
        groups.iter().map(|status| ConstGauge::new(status.log_time_offset.0 as f64 / 1000.0)),
    )?;
    out.gauges("bessemer_raft_members", "Number of cluster members", &members)?;
    let committed = of(|status| status.committed.0);
    out.gauges("bessemer_committed_index", "Highest log index known to be committed", &committed)?;
    out.gauges(
        "bessemer_applied_index",
        "Highest log index applied on this node",
        &of(|status| status.applied.0),
    )
}

fn versions(out: &mut Out<'_>, of_groups: &[u64]) -> Result<(), fmt::Error> {
    out.gauges(
        "bessemer_cluster_version",
        "Cluster version that this node has applied",
        of_groups,
    )?;
    out.gauge(
        "bessemer_cluster_version_oldest_served",
        "Lowest cluster version at which this binary serves requests",
        ClusterVersion::OLDEST_SERVED.0.into(),
    )?;
    out.gauge(
        "bessemer_cluster_version_supported",
        "Highest cluster version that this binary supports",
        ClusterVersion::NEWEST.0.into(),
    )
}

fn replicas(out: &mut Out<'_>, groups: &[ReplicaMetrics]) -> Result<(), fmt::Error> {
    let of = |value: fn(&ReplicaMetrics) -> u64| groups.iter().map(value).collect::<Vec<u64>>();
    out.counters(
        "bessemer_entries_proposed",
        "Log entries this node proposed as leader",
        &of(|replica| replica.entries_proposed),
    )?;
    out.counters(
        "bessemer_parts_proposed",
        "Command batches in the log entries this node proposed as leader",
        &of(|replica| replica.parts_proposed),
    )?;
    out.counters(
        "bessemer_messages_expired",
        "Messages deleted because they expired; every node counts the same messages",
        &of(|replica| replica.messages_expired),
    )?;
    out.counters(
        "bessemer_rate_limited_requests",
        "Requests that this node rejected because their project was over its rate limit",
        &of(|replica| replica.rate_limited),
    )?;
    out.gauges(
        "bessemer_forward_streams",
        "Open streams on which other nodes forward commands to this node",
        &of(|replica| replica.forward_streams),
    )?;
    out.gauge(
        "bessemer_replica_diverged",
        "1 if this node stopped serving because its state differs from the cluster's",
        groups.iter().any(|replica| replica.diverged).into(),
    )?;
    out.counters(
        "bessemer_replica_comparisons",
        "Comparisons of this node's hash chain with a peer's at the same log index",
        &of(|replica| replica.comparisons),
    )?;
    out.gauge(
        "bessemer_clock_off_milliseconds",
        "Offset of this node's wall clock from the median of the voters' clocks",
        of(|replica| replica.clock_off_ms).into_iter().max().unwrap_or_default(),
    )?;
    out.gauges(
        "bessemer_snapshot_index",
        "Last log index in the newest snapshot",
        &of(|replica| replica.snapshot.0),
    )?;
    out.gauges(
        "bessemer_purged_index",
        "Highest index purged from the Raft log",
        &of(|replica| replica.purged.0),
    )?;
    out.counters(
        "bessemer_snapshots_sent",
        "Snapshots sent to followers and installed by them",
        &of(|replica| replica.transfers.sent),
    )?;
    out.counters(
        "bessemer_snapshots_sent_bytes",
        "Bytes of the snapshots that followers installed",
        &of(|replica| replica.transfers.sent_bytes),
    )?;
    out.counters(
        "bessemer_snapshots_installed",
        "Snapshots this node received from a leader and installed",
        &of(|replica| replica.transfers.installed),
    )?;
    out.gauges(
        "bessemer_log_held_bytes",
        "Size of the entries retained in the Raft log",
        &of(|replica| replica.log_bytes_held),
    )
}

/// Resident bytes of this process; 0 where the kernel does not say.
fn resident_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: Option<u64> = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok());
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}
