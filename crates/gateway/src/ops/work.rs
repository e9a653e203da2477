//! The metrics about queues, tasks, projects and peers: their names, labels and values.
//!
//! Not here: which of them have series (crate `service`). `xtask generate` reads each `Family` below
//! for `docs/reference/metrics.md`, so its name, help and labels must be literals.

use std::collections::BTreeMap;
use std::fmt;

use bessemer_model::egress::EgressOwner;
use bessemer_model::stats::{Activity, BUCKET_BOUNDS_MS, EndCounts, Histogram};
use bessemer_model::{Millis, NodeId, PoolName, ProjectId};
use bessemer_service::{
    CodeSample, EgressAddressView, EgressStatus, PeerSample, ProjectSample, QueueSample,
    WorkSamples, WorkerPool,
};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use bessemer_exposition::label_value;

/// What one scrape has read.
#[derive(Debug)]
pub(super) struct WorkCollector {
    pub work: WorkSamples,
    pub peers: BTreeMap<NodeId, PeerSample>,
}

impl Collector for WorkCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let WorkSamples { queues, codes, projects, .. } = &self.work;
        let of_queues = labeled(queues, |it| vec![it.project.as_str(), it.stats.name.as_str()]);
        let of_codes = labeled(codes, |it| vec![it.project.as_str(), it.stats.name.as_str()]);
        let of_projects = labeled(projects, |it| vec![it.project.as_str()]);
        let peers = self.peers.iter().map(|(node, peer)| (vec![node.to_string()], peer));
        write_queues(&mut Writer { encoder: &mut encoder, rows: of_queues })?;
        write_codes(&mut Writer { encoder: &mut encoder, rows: of_codes })?;
        write_projects(&mut Writer { encoder: &mut encoder, rows: of_projects })?;
        let pools = projects
            .iter()
            .flat_map(|it| it.worker_pools.iter().map(|(name, pool)| (&it.project, name, pool)));
        let pools = Vec::from_iter(pools);
        let pools = labeled(&pools, |(project, name, _)| vec![project.as_str(), name.as_str()]);
        write_worker_pools(&mut Writer { encoder: &mut encoder, rows: pools })?;
        let limits = projects.iter().flat_map(|it| it.limits.iter().map(|one| (&it.project, one)));
        let limits = Vec::from_iter(limits);
        let limits = labeled(&limits, |(project, limit)| vec![project.as_str(), &*limit.name]);
        write_limits(&mut Writer { encoder: &mut encoder, rows: limits })?;
        let addresses = self.work.egress.iter().map(egress_row).collect();
        write_egress(&mut Writer { encoder: &mut encoder, rows: addresses })?;
        let names = labeled(&self.work.project_names, |(id, name)| vec![id.as_str(), &**name]);
        write_names(&mut Writer { encoder: &mut encoder, rows: names })?;
        write_peers(&mut Writer { encoder: &mut encoder, rows: peers.collect() })?;
        write_coverage(&mut Writer { encoder: &mut encoder, rows: vec![(vec![], &self.work)] })
    }
}

type OfActivity = fn(&Activity) -> u64;

fn write_queues(out: &mut Writer<'_, '_, QueueSample>) -> fmt::Result {
    let messages = Family::gauge(
        "bessemer_queue_messages",
        "Messages in the queue, by state: ready, reserved, delayed, buried or failed",
        &["project", "queue", "state"],
    );
    out.split(messages, |QueueSample { stats, .. }| {
        Some([
            ("ready", stats.ready),
            ("reserved", stats.reserved),
            ("delayed", stats.delayed),
            ("buried", stats.buried),
            ("failed", stats.failed),
        ])
    })?;
    let paused = Family::gauge(
        "bessemer_queue_paused",
        "1 while the queue is paused",
        &["project", "queue"],
    );
    out.each(paused, |it| Some(Value::Count(it.stats.settings.options.pause.is_some().into())))?;
    let duplicates = Family::counter(
        "bessemer_queue_duplicates",
        "Posted messages that were not stored, because they repeated a deduplication id",
        &["project", "queue"],
    );
    out.each(duplicates, |it| Some(Value::Count(it.stats.deduplicated)))?;
    let age = Family::gauge(
        "bessemer_queue_oldest_message_age_seconds",
        "How long the oldest message has waited for a consumer or subscriber; 0 if none waits",
        &["project", "queue"],
    );
    out.each(age, |QueueSample { stats, .. }| {
        let if_empty = (stats.ready == 0).then_some(Millis::ZERO);
        stats.oldest_age.or(if_empty).map(Value::Seconds)
    })?;
    let posts = Family::counter(
        "bessemer_queue_posts",
        "Messages posted to the queue",
        &["project", "queue"],
    );
    let acks = Family::counter(
        "bessemer_queue_acks",
        "Messages of the queue that were acknowledged or pushed",
        &["project", "queue"],
    );
    let redeliveries = Family::counter(
        "bessemer_queue_redeliveries",
        "Deliveries from the queue after a release, a timeout or a failed push",
        &["project", "queue"],
    );
    let expiries = Family::counter(
        "bessemer_queue_expiries",
        "Messages of the queue that expired, including pushes then reported in the error queue",
        &["project", "queue"],
    );
    let dead_letters = Family::counter(
        "bessemer_queue_dead_letters",
        "Messages that went to the dead-letter or error queue after their last delivery attempt",
        &["project", "queue"],
    );
    let counters = [posts, acks, redeliveries, expiries, dead_letters];
    for (family, count) in counters.into_iter().zip(MESSAGE_COUNTS) {
        out.each(family, |it| Some(Value::Count(count(&it.stats.activity))))?;
    }
    let pushes = Family::counter(
        "bessemer_queue_pushes",
        "Push attempts of a push queue, by outcome: delivered or failed",
        &["project", "queue", "outcome"],
    );
    out.split(pushes, |it| it.stats.settings.push.as_ref().map(|_| outcomes(&it.stats.activity)))
}

/// Posts, acks, redeliveries, expiries and dead letters.
const MESSAGE_COUNTS: [OfActivity; 5] =
    [|it| it.posted, |it| it.acked, |it| it.redelivered, |it| it.expired, |it| it.dead_lettered];

fn outcomes(activity: &Activity) -> [(&'static str, u64); 2] {
    [("delivered", activity.push_delivered), ("failed", activity.push_failed)]
}

fn end_states(ended: EndCounts) -> [(&'static str, u64); 4] {
    [
        ("complete", ended.complete),
        ("error", ended.error),
        ("timed_out", ended.timed_out),
        ("cancelled", ended.cancelled),
    ]
}

fn write_codes(out: &mut Writer<'_, '_, CodeSample>) -> fmt::Result {
    let unfinished = Family::gauge(
        "bessemer_code_tasks",
        "Unfinished tasks of the code package, by state: delayed, waiting or running",
        &["project", "code", "state"],
    );
    out.split(unfinished, |CodeSample { stats, .. }| {
        Some([("delayed", stats.delayed), ("waiting", stats.waiting), ("running", stats.running)])
    })?;
    let age = Family::gauge(
        "bessemer_code_oldest_waiting_task_age_seconds",
        "How long the oldest of the tasks that are next to start has waited; 0 if none waits",
        &["project", "code"],
    );
    out.each(age, |it| Some(Value::Seconds(it.oldest_waiting_age)))?;
    let paused = Family::gauge(
        "bessemer_code_paused",
        "1 while the code package is paused",
        &["project", "code"],
    );
    out.each(paused, |it| Some(Value::Count(it.stats.paused.into())))?;
    let keys = Family::gauge(
        "bessemer_code_keys",
        "Keys of the code package with waiting or running tasks",
        &["project", "code"],
    );
    out.each(keys, |it| Some(Value::Count(it.stats.keys)))?;
    let key_limited = Family::gauge(
        "bessemer_code_key_limited_tasks",
        "Waiting tasks whose key is at its concurrency or rate limit",
        &["project", "code"],
    );
    out.each(key_limited, |it| Some(Value::Count(it.stats.key_limited)))?;
    let rate_limited = Family::gauge(
        "bessemer_code_rate_limited",
        "1 while the code package's rate limit allows no task to start",
        &["project", "code"],
    );
    out.each(rate_limited, |it| Some(Value::Count(it.stats.is_throttled.into())))?;
    let batches = Family::counter(
        "bessemer_batches",
        "Calls of a function with the setting batch, without those of queue triggers",
        &["project", "code"],
    );
    out.each(batches, |it| Some(Value::Count(it.stats.batches?.calls)))?;
    let batched_tasks = Family::counter(
        "bessemer_batched_tasks",
        "Tasks in those calls; divide it by bessemer_batches_total for the average size",
        &["project", "code"],
    );
    out.each(batched_tasks, |it| Some(Value::Count(it.stats.batches?.tasks)))?;
    let ended = Family::counter(
        "bessemer_tasks",
        "Tasks that have ended, by state: complete, error, timed_out or cancelled",
        &["project", "code", "state"],
    );
    out.split(ended, |it| Some(end_states(it.stats.totals.ended)))?;
    let final_failures = Family::counter(
        "bessemer_task_final_failures",
        "Errors and timeouts that no automatic retry or redelivery followed",
        &["project", "code"],
    );
    out.each(final_failures, |it| Some(Value::Count(it.stats.totals.final_failures())))?;
    let unresolved = Family::gauge(
        "bessemer_code_unresolved_failures",
        "Tasks that failed in the last 24 hours and have not been retried",
        &["project", "code"],
    );
    out.each(unresolved, |it| Some(Value::Count(it.stats.unresolved_failures)))?;
    let unfit = Family::gauge(
        "bessemer_code_unfit_tasks",
        "Tasks that wait because their arguments do not fit the function, counted up to 1,000",
        &["project", "code"],
    );
    out.each(unfit, |it| Some(Value::Count(it.unfit_tasks)))?;
    let wait = Family::histogram(
        "bessemer_task_wait_seconds",
        "Time from the end of a task's delay to its first start, recorded when the task ends",
        &["project", "code"],
    );
    out.each(wait, |it| Some(Value::Durations(&it.stats.totals.wait)))?;
    let run = Family::histogram(
        "bessemer_task_run_seconds",
        "Run time of a task over all its attempts, recorded when the task ends",
        &["project", "code"],
    );
    out.each(run, |it| Some(Value::Durations(&it.stats.totals.run)))
}

fn write_projects(out: &mut Writer<'_, '_, ProjectSample>) -> fmt::Result {
    let messages = Family::gauge(
        "bessemer_project_messages",
        "Messages in all queues of the project",
        &["project"],
    );
    out.each(messages, |it| Some(Value::Count(it.stats.usage.messages)))?;
    let posts = Family::counter(
        "bessemer_project_posts",
        "Messages posted to any queue of the project",
        &["project"],
    );
    let acks = Family::counter(
        "bessemer_project_acks",
        "Messages of the project that were acknowledged or pushed",
        &["project"],
    );
    let redeliveries = Family::counter(
        "bessemer_project_redeliveries",
        "Deliveries in the project after a release, a timeout or a failed push",
        &["project"],
    );
    let expiries = Family::counter(
        "bessemer_project_expiries",
        "Messages of the project that expired",
        &["project"],
    );
    let dead_letters = Family::counter(
        "bessemer_project_dead_letters",
        "Messages that went to any dead-letter or error queue after their last delivery attempt",
        &["project"],
    );
    let counters = [posts, acks, redeliveries, expiries, dead_letters];
    for (family, count) in counters.into_iter().zip(MESSAGE_COUNTS) {
        out.each(family, |it| Some(Value::Count(count(&it.stats.activity))))?;
    }
    let pushes = Family::counter(
        "bessemer_project_pushes",
        "Push attempts of all queues of the project, by outcome: delivered or failed",
        &["project", "outcome"],
    );
    out.split(pushes, |it| Some(outcomes(&it.stats.activity)))?;
    let ended = Family::counter(
        "bessemer_project_tasks",
        "Ended tasks of all code packages, by state: complete, error, timed_out or cancelled",
        &["project", "state"],
    );
    out.split(ended, |it| Some(end_states(it.stats.tasks_ended)))?;
    let retried = Family::counter(
        "bessemer_project_task_retries",
        "Automatic retries of failed tasks",
        &["project"],
    );
    out.each(retried, |it| Some(Value::Count(it.stats.tasks_retried)))?;
    let merged = Family::counter(
        "bessemer_project_tasks_deduplicated",
        "Submits that returned or replaced an unfinished task of the same unique value",
        &["project"],
    );
    out.each(merged, |it| Some(Value::Count(it.stats.tasks_deduplicated)))?;
    let missed = Family::counter(
        "bessemer_schedule_missed_runs",
        "Scheduled runs that were too late or could not create their task",
        &["project"],
    );
    out.each(missed, |it| Some(Value::Count(it.stats.missed_runs)))?;
    let used = Family::gauge(
        "bessemer_quota_used",
        "What the project holds, by quota: messages, bytes, queues, retry_keys, tokens, schedules, \
         codes, tasks, package_storage_bytes, task_groups, task_group_members, task_group_bytes, \
         references, reference_bytes, step_bytes or stream_bytes",
        &["project", "quota"],
    );
    out.split(used, |it| Some(it.quotas.iter().map(|quota| (quota.name, quota.used))))?;
    let limit = Family::gauge(
        "bessemer_quota_limit",
        "What the project may hold, by quota",
        &["project", "quota"],
    );
    out.split(limit, |it| Some(it.quotas.iter().map(|quota| (quota.name, quota.limit))))?;
    write_task_groups(out)?;
    write_references(out)?;
    write_steps(out)?;
    write_history(out)
}

fn write_names<T>(out: &mut Writer<'_, '_, T>) -> fmt::Result {
    let info = Family::gauge(
        "bessemer_project_info",
        "Always 1. Gives the name of each project that has any other series",
        &["project", "project_name"],
    );
    out.each(info, |_| Some(Value::Count(1)))
}

fn write_limits(
    out: &mut Writer<'_, '_, (&ProjectId, &bessemer_service::LimitView)>,
) -> fmt::Result {
    let tasks = Family::gauge(
        "bessemer_limit_tasks",
        "Tasks of the functions of a shared limit, by state: running or waiting",
        &["project", "limit", "state"],
    );
    out.split(tasks, |(_, limit)| Some([("running", limit.running), ("waiting", limit.waiting)]))?;
    let paused = Family::gauge(
        "bessemer_limit_paused",
        "1 while an operator or a task has paused the shared limit",
        &["project", "limit"],
    );
    out.each(paused, |(_, limit)| {
        Some(Value::Count((limit.paused || limit.backoff_until.is_some()).into()))
    })
}

fn write_worker_pools(
    out: &mut Writer<'_, '_, (&ProjectId, &PoolName, &WorkerPool)>,
) -> fmt::Result {
    let slots = Family::gauge(
        "bessemer_worker_slots",
        "Processes of the project's workers that serve the pool",
        &["project", "pool"],
    );
    out.each(slots, |(.., pool)| Some(Value::Count(pool.slots.into())))?;
    let unserved = Family::gauge(
        "bessemer_worker_unserved_functions",
        "Functions whose tasks wait in the pool, and which none of its workers takes",
        &["project", "pool"],
    );
    out.each(unserved, |(.., pool)| Some(Value::Count(pool.unserved_functions.into())))?;
    let demand = Family::gauge(
        "bessemer_worker_demand_slots",
        "Processes that the project's workers could use in the pool now",
        &["project", "pool"],
    );
    out.each(demand, |(.., pool)| Some(Value::Count(pool.demand.slots(1))))
}

/// An address belongs to a project or to a set, so one of those two labels is empty.
fn egress_row(view: &EgressAddressView) -> Row<'_, EgressAddressView> {
    let (project, set) = match &view.owner {
        EgressOwner::Project(project) => (project.as_str(), ""),
        EgressOwner::Set(name) => ("", &**name),
    };
    (vec![view.address.to_string(), label_value(project), label_value(set)], view)
}

fn write_egress(out: &mut Writer<'_, '_, EgressAddressView>) -> fmt::Result {
    const STATES: [(&str, EgressStatus); 5] = [
        ("ready", EgressStatus::Ready),
        ("claiming", EgressStatus::Claiming),
        ("unheld", EgressStatus::Unheld),
        ("failed", EgressStatus::Failed),
        ("mismatch", EgressStatus::Mismatch),
    ];
    let state = Family::gauge(
        "bessemer_egress_assignment_state",
        "1 for the state that an address of a project or a set has in the cluster: ready, \
         claiming, unheld, failed or mismatch",
        &["address", "project", "set", "state"],
    );
    out.split(state, |it| Some(STATES.map(|(name, status)| (name, u64::from(it.status == status)))))
}

fn write_task_groups(out: &mut Writer<'_, '_, ProjectSample>) -> fmt::Result {
    let ended = Family::counter(
        "bessemer_task_groups",
        "Task groups that have ended, by state: complete, failed or cancelled",
        &["project", "state"],
    );
    out.split(ended, |ProjectSample { task_groups: it, .. }| {
        Some([("complete", it.complete), ("failed", it.failed), ("cancelled", it.cancelled)])
    })
}

fn write_references(out: &mut Writer<'_, '_, ProjectSample>) -> fmt::Result {
    let evicted = Family::counter(
        "bessemer_references_evicted",
        "References of finished tasks that were removed before their expiry, for lack of space",
        &["project"],
    );
    out.each(evicted, |it| Some(Value::Count(it.references.evicted)))
}

fn write_steps(out: &mut Writer<'_, '_, ProjectSample>) -> fmt::Result {
    let suspended = Family::gauge(
        "bessemer_project_suspended_tasks",
        "Tasks that sleep, or wait for a signal or for other tasks. They also count as delayed",
        &["project"],
    );
    out.each(suspended, |it| Some(Value::Count(it.steps.suspended)))
}

/// Not part of `bessemer_quota_used`, on which operators alert: a full history is normal.
fn write_history(out: &mut Writer<'_, '_, ProjectSample>) -> fmt::Result {
    let used = Family::gauge(
        "bessemer_task_history_used",
        "Finished tasks that the project retains, by quota: tasks or bytes",
        &["project", "quota"],
    );
    out.split(used, |it| {
        Some([("tasks", it.stats.history_tasks), ("bytes", it.stats.history_bytes)])
    })?;
    let limit = Family::gauge(
        "bessemer_task_history_limit",
        "Finished tasks that the project may retain, by quota. Reaching it is normal",
        &["project", "quota"],
    );
    out.split(limit, |it| {
        let quota = &it.stats.quota;
        Some([("tasks", it.stats.history_tasks_max), ("bytes", quota.history_bytes_max)])
    })
}

fn write_peers(out: &mut Writer<'_, '_, PeerSample>) -> fmt::Result {
    let up = Family::gauge(
        "bessemer_peer_up",
        "1 while another member responds to the leader, or without a leader to this node",
        &["peer"],
    );
    out.each(up, |peer| Some(Value::Count(peer.is_up.into())))?;
    let lag = Family::gauge(
        "bessemer_peer_lag_entries",
        "Committed log entries that another member lacks; absent without a leader",
        &["peer"],
    );
    out.each(lag, |peer| peer.lag_entries.map(Value::Count))?;
    let contact = Family::gauge(
        "bessemer_peer_last_contact_seconds",
        "Time since another member last responded; absent if it never did",
        &["peer"],
    );
    out.each(contact, |peer| peer.last_contact.map(Value::Seconds))
}

fn write_coverage(out: &mut Writer<'_, '_, WorkSamples>) -> fmt::Result {
    let omitted = Family::gauge(
        "bessemer_metrics_omitted",
        "How many have no series because of the configured limit, by kind: queue, code or project",
        &["kind"],
    );
    out.split(omitted, |work| {
        work.omitted.map(|it| [("queue", it.queues), ("code", it.codes), ("project", it.projects)])
    })?;
    let stale = Family::gauge(
        "bessemer_metrics_stale_groups",
        "Raft groups whose work metrics this node leaves out because it has no leader or is behind",
        &[],
    );
    out.each(stale, |work| Some(Value::Count(work.stale_groups)))
}

#[derive(Clone, Copy)]
struct Family {
    kind: MetricType,
    /// Of a counter, without `_total`.
    name: &'static str,
    help: &'static str,
    labels: LabelNames,
}

type LabelNames = &'static [&'static str];

impl Family {
    fn gauge(name: &'static str, help: &'static str, labels: LabelNames) -> Family {
        Family { kind: MetricType::Gauge, name, help, labels }
    }

    fn counter(name: &'static str, help: &'static str, labels: LabelNames) -> Family {
        Family { kind: MetricType::Counter, name, help, labels }
    }

    fn histogram(name: &'static str, help: &'static str, labels: LabelNames) -> Family {
        Family { kind: MetricType::Histogram, name, help, labels }
    }
}

enum Value<'a> {
    Count(u64),
    Seconds(Millis),
    Durations(&'a Histogram),
}

impl Value<'_> {
    fn encode(self, kind: MetricType, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let seconds = |ms: u64| ms as f64 / 1000.0;
        match self {
            Value::Count(count) if matches!(kind, MetricType::Counter) => {
                encoder.encode_counter::<NoLabelSet, u64, f64>(&count, None)
            }
            Value::Count(count) => encoder.encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX)),
            Value::Seconds(time) => encoder.encode_gauge(&seconds(time.0)),
            Value::Durations(histogram) => {
                // The library writes `f64::MAX` as `+Inf`.
                let bounds = BUCKET_BOUNDS_MS.into_iter().map(seconds).chain([f64::MAX]);
                let buckets: Vec<(f64, u64)> = bounds.zip(histogram.buckets).collect();
                let (sum, count) = (seconds(histogram.sum_ms), histogram.count());
                encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
            }
        }
    }
}

/// A sample with the escaped values of its first labels.
type Row<'a, T> = (Vec<String>, &'a T);

fn labeled<'a, T>(samples: &'a [T], labels: impl Fn(&'a T) -> Vec<&'a str>) -> Vec<Row<'a, T>> {
    let row = |sample: &'a T| (labels(sample).into_iter().map(label_value).collect(), sample);
    samples.iter().map(row).collect()
}

/// Writes families about the same samples. A family without series is left out.
struct Writer<'a, 'e, T> {
    encoder: &'a mut DescriptorEncoder<'e>,
    rows: Vec<Row<'a, T>>,
}

impl<'a, T> Writer<'a, '_, T> {
    /// One series for each sample that has a value.
    fn each(&mut self, family: Family, value: impl Fn(&'a T) -> Option<Value<'a>>) -> fmt::Result {
        self.write(family, |sample| value(sample).map(|value| (None, value)))
    }

    /// One series for each sample and each value of the family's last label.
    fn split<I: IntoIterator<Item = (&'static str, u64)>>(
        &mut self,
        family: Family,
        counts: impl Fn(&'a T) -> Option<I>,
    ) -> fmt::Result {
        self.write(family, |sample| {
            let counts = counts(sample).into_iter().flatten();
            counts.map(|(label, count)| (Some(label), Value::Count(count)))
        })
    }

    fn write<I: IntoIterator<Item = (Option<&'static str>, Value<'a>)>>(
        &mut self,
        Family { kind, name, help, labels }: Family,
        series: impl Fn(&'a T) -> I,
    ) -> fmt::Result {
        if self.rows.iter().all(|row| series(row.1).into_iter().next().is_none()) {
            return Ok(());
        }
        let mut encoder = self.encoder.encode_descriptor(name, help, None, kind)?;
        for row in &self.rows {
            for (last, value) in series(row.1) {
                if labels.is_empty() {
                    return value.encode(kind, encoder);
                }
                let values = row.0.iter().map(String::as_str).chain(last);
                let pairs: Vec<(&str, &str)> = labels.iter().copied().zip(values).collect();
                value.encode(kind, encoder.encode_family(&pairs)?)?;
            }
        }
        Ok(())
    }
}
