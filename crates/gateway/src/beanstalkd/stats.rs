//! The commands that read: `peek*`, `stats*` and `list-tubes`.
//!
//! Invariant: a statistics reply has every key of beanstalkd 1.12, in its order.

use std::collections::BTreeSet;

use bessemer_model::{Millis, QueueName};
use bessemer_service::{Freshness, ListQueues, MessageView, Peek, QueueTotals, Stage};

use super::command::{Verb, is_tube_name};
use super::counters::DEFAULT_TUBE;
use super::jobs::{if_queue_exists, job_id};
use super::reply::{self, Reply};
use super::session::Session;
use super::yaml::Yaml;
use crate::pipeline::Context;
use crate::respond::Refusal;

/// The release of beanstalkd whose protocol this is. Clients compare it to detect commands.
const VERSION: &str = "\"1.12\"";
/// Linux reports CPU time in ticks of this length on every architecture.
const TICK_S: f64 = 0.01;

impl Session<'_> {
    pub async fn peek(&self, job: u64) -> Result<Reply, Refusal> {
        let (cx, likely) = (self.access.start(Verb::Peek, "").await?, self.likely_tubes(job));
        let found = cx.service.find_message_content(&cx.caller, &cx.project, job, &likely).await?;
        Ok(if_found(found.map(|(_, message)| message)))
    }

    pub async fn peek_next(&self, verb: Verb, which: Peek) -> Result<Reply, Refusal> {
        let tube = self.tubes.used();
        let cx = self.access.start(verb, tube.as_str()).await?;
        let found = cx.service.peek_next(&cx.caller, &cx.project, tube, which, Freshness::Current);
        Ok(if_found(if_queue_exists(found.await)?.flatten()))
    }

    pub async fn list_tubes(&self) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::ListTubes, "").await?;
        Ok(Yaml::list(self.tube_names(&cx).await?))
    }

    pub async fn stats_job(&self, job: u64) -> Result<Reply, Refusal> {
        let (cx, likely) = (self.access.start(Verb::StatsJob, "").await?, self.likely_tubes(job));
        let found = cx.service.find_message(&cx.caller, &cx.project, job, &likely).await?;
        let Some((tube, status)) = found else { return Ok(reply::NOT_FOUND) };
        let state = match status.stage {
            Stage::Ready | Stage::Blocked => "ready",
            Stage::Delayed { .. } => "delayed",
            Stage::Reserved { .. } => "reserved",
            Stage::Buried | Stage::Failed => "buried",
        };
        let now = cx.service.log_now(&cx.project);
        Ok(Yaml::new()
            .field("id", job)
            .text("tube", tube.as_str())
            .field("state", state)
            .field("pri", status.priority)
            .field("age", status.posted_at.map_or(0, |at| seconds_between(at, now)))
            .field("delay", whole_seconds(status.delay))
            .field("ttr", whole_seconds(status.timeout))
            .field("time-left", whole_seconds(status.time_left(now)))
            .field("file", 0)
            .field("reserves", status.reserved_count)
            .field("timeouts", status.counts.timeouts)
            .field("releases", status.counts.releases)
            .field("buries", status.counts.buries)
            .field("kicks", status.counts.kicks)
            .reply())
    }

    pub async fn stats_tube(&self, tube: &QueueName) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::StatsTube, tube.as_str()).await?;
        let queue = cx.service.describe_queue(&cx.caller, &cx.project, tube, Freshness::Current);
        let (queue, named) = (if_queue_exists(queue.await)?, self.tubes.named(tube));
        if queue.is_none() && named.is_none() {
            return Ok(reply::NOT_FOUND);
        }
        let (queue, named) = (queue.as_ref(), named.unwrap_or_default());
        let jobs = queue.map_or_else(QueueTotals::default, |queue| QueueTotals {
            queues: 1,
            urgent: queue.urgent,
            ready: queue.ready(),
            reserved: queue.reserved,
            delayed: queue.delayed,
            buried: queue.buried,
            total: queue.total,
        });
        let now = cx.service.log_now(&cx.project);
        let pause = queue.and_then(|queue| queue.settings.options.pause);
        let pause = pause.filter(|pause| now < pause.until);
        Ok(job_counts(Yaml::new().text("name", tube.as_str()), &jobs)
            .field("total-jobs", jobs.total)
            .field("current-using", named.using)
            .field("current-watching", named.watching)
            .field("current-waiting", named.waiting)
            .field("cmd-delete", queue.map_or(0, |queue| queue.acked))
            .field("cmd-pause-tube", queue.map_or(0, |queue| queue.pauses))
            .field("pause", pause.map_or(0, |pause| seconds_between(pause.since, pause.until)))
            .field("pause-time-left", pause.map_or(0, |pause| seconds_between(now, pause.until)))
            .reply())
    }

    pub async fn stats(&self) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::Stats, "").await?;
        let jobs = cx.service.queue_totals(&cx.caller, &cx.project, is_tube_name).await?;
        let tubes = self.tube_names(&cx).await?.len();
        let (listener, [user_s, system_s]) = (self.access.listener, cpu_seconds());
        let (mut yaml, counts) = (Yaml::new(), self.tubes.counts());
        job_counts(&mut yaml, &jobs);
        for &verb in Verb::ALL {
            if !matches!(verb, Verb::ReserveJob | Verb::KickJob | Verb::Quit) {
                yaml.field(format_args!("cmd-{}", verb.word()), counts.commands[verb as usize]);
            }
        }
        Ok(yaml
            .field("job-timeouts", counts.timeouts)
            .field("total-jobs", jobs.total)
            .field("max-job-size", listener.options.job_bytes_max)
            .field("current-tubes", tubes)
            .field("current-connections", counts.connections)
            .field("current-producers", counts.producers)
            .field("current-workers", counts.workers)
            .field("current-waiting", counts.waiting)
            .field("total-connections", counts.connections_total)
            .field("pid", std::process::id())
            .field("version", VERSION)
            .field("rusage-utime", format!("{user_s:.6}"))
            .field("rusage-stime", format!("{system_s:.6}"))
            .field("uptime", listener.started.elapsed().as_secs())
            .field("binlog-oldest-index", 0)
            .field("binlog-current-index", 0)
            .field("binlog-records-migrated", 0)
            .field("binlog-records-written", 0)
            .field("binlog-max-size", 0)
            .field("draining", cx.service.shutting_down())
            .field("id", format!("bessemer-{}", listener.options.node))
            .text("hostname", &listener.options.hostname)
            .field("os", std::env::consts::OS)
            .field("platform", std::env::consts::ARCH)
            .reply())
    }

    /// The queues with valid names, and the tubes that this node's connections name, as far as the
    /// caller may see them. The project's quota of queues bounds the list.
    async fn tube_names(&self, cx: &Context) -> Result<BTreeSet<QueueName>, Refusal> {
        let all = ListQueues { per_page: u32::MAX, ..ListQueues::default() };
        let queues = cx.service.list_usable_queues(&cx.caller, &cx.project, &all, is_tube_name);
        let mut names: BTreeSet<QueueName> = queues.await?.into_iter().collect();
        let mut named: Vec<QueueName> = self.tubes.counts().tubes.keys().cloned().collect();
        named.push(QueueName::new(DEFAULT_TUBE));
        names.extend(named.into_iter().filter(|tube| self.access.sees(tube.as_str())));
        Ok(names)
    }
}

fn if_found(message: Option<MessageView>) -> Reply {
    message.map_or(reply::NOT_FOUND, |found| Reply::job("FOUND", job_id(found.id), &found.body))
}

fn job_counts<'a>(yaml: &'a mut Yaml, jobs: &QueueTotals) -> &'a mut Yaml {
    yaml.field("current-jobs-urgent", jobs.urgent)
        .field("current-jobs-ready", jobs.ready)
        .field("current-jobs-reserved", jobs.reserved)
        .field("current-jobs-delayed", jobs.delayed)
        .field("current-jobs-buried", jobs.buried)
}

/// Rounded down, and at most what the protocol's numbers hold.
fn whole_seconds(time: Millis) -> u32 {
    u32::try_from(time.0 / 1000).unwrap_or(u32::MAX)
}

fn seconds_between(start: Millis, end: Millis) -> u32 {
    whole_seconds(Millis(end.0.saturating_sub(start.0)))
}

/// The process's user and system time; 0 if `/proc` is not mounted.
fn cpu_seconds() -> [f64; 2] {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // Fields 14 and 15. Field 2 is the name in parentheses, which may contain spaces.
    let mut fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11);
    [(); 2]
        .map(|()| fields.next().and_then(|ticks| ticks.parse::<f64>().ok()).unwrap_or(0.0) * TICK_S)
}
