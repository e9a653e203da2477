//! Statistics: history, a queue's consumers, daily usage, and the timings of a code package.

use std::cmp::Reverse;

use bessemer_model::activity::CONSUMERS_MAX;
use bessemer_model::limits::USAGE_DAYS_KEPT;
use bessemer_model::stats::{DAY_MS, Histogram, StatsRange, TaskTotals};
use bessemer_model::{CodeName, QueueName};
use bessemer_service::{DailyUsage, Point, ProjectHistory, UsageCursor, UsageQuery};
use bessemer_wire_core::v1::{
    self, CodeSort, GetCodeStatsRequest, GetQueueStatsRequest, GetStatsRequest,
    ListCodeStatsRequest, ListConsumersRequest, ListUsageRequest, ListUsageResponse,
};
use chrono::{DateTime, NaiveDate};

use super::{Handled, Handler, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

const USAGE_PAGE_DEFAULT: u64 = 100;
const USAGE_PAGE_MAX: u64 = 1_000;
const CODE_DAYS_DEFAULT: u64 = 7;
/// A list reads one row per day and code package.
const LIST_DAYS_MAX: u64 = 31;

impl Handler for GetStatsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let range = range(self.range)?;
        let ProjectHistory { now, points, current } =
            cx.service.project_history(&cx.caller, &cx.project, range, cx.freshness).await?;
        Ok(v1::ProjectStats {
            now_ms: now.0,
            step_ms: range.step().0,
            points: points.iter().map(shown_point).collect(),
            current: Some(v1::StatsLevels {
                queues: current.usage.queues,
                messages: current.usage.messages,
                message_bytes: current.usage.bytes,
                codes: current.codes,
                schedules: current.schedules,
                tasks_delayed: current.tasks_delayed,
                tasks_waiting: current.tasks_waiting,
                tasks_running: current.tasks_running,
            }),
        })
    }
}

impl Handler for GetQueueStatsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (range, queue) = (range(self.range)?, QueueName::new(self.queue));
        let (now, history) =
            cx.service.queue_history(&cx.caller, &cx.project, &queue, range, cx.freshness).await?;
        let points = history.points.iter().map(|point| v1::QueueStatsPoint {
            at_ms: point.at.0,
            posted: point.activity.posted,
            acked: point.activity.acked,
            redelivered: point.activity.redelivered,
            expired: point.activity.expired,
            dead_lettered: point.activity.dead_lettered,
            push_delivered: point.activity.push_delivered,
            push_failed: point.activity.push_failed,
            messages: point.messages,
        });
        Ok(v1::QueueHistory {
            now_ms: now.0,
            step_ms: range.step().0,
            points: points.collect(),
            recorded_since_ms: history.since.map(|since| since.0),
        })
    }
}

impl Handler for ListConsumersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let (now, found) =
            cx.service.queue_consumers(&cx.caller, &cx.project, &queue, cx.freshness).await?;
        let consumers = found.recent.iter().map(|seen| v1::QueueConsumer {
            actor: seen.consumer.actor.to_string(),
            name: seen.consumer.name.to_string(),
            protocol: seen.consumer.protocol.to_string(),
            address: seen.consumer.address.to_string(),
            last_seen_at_ms: seen.at.0,
            active: seen.is_active(now),
        });
        Ok(v1::ListConsumersResponse {
            consumers: consumers.collect(),
            now_ms: now.0,
            recorded_since_ms: found.since.0,
            truncated: found.recent.len() >= CONSUMERS_MAX,
        })
    }
}

impl Handler for ListUsageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let query = UsageQuery {
            from: optional_day("from", &self.from)?,
            to: optional_day("to", &self.to)?,
            code: (!self.code.is_empty()).then(|| CodeName::new(self.code.as_str())),
            after: cursor(&self.previous)?,
            count: bounded("per_page", self.per_page, USAGE_PAGE_DEFAULT, USAGE_PAGE_MAX)? as usize,
        };
        if query.from.zip(query.to).is_some_and(|(from, to)| from > to) {
            return Err(Refusal::Bad("from must not be after to".into()));
        }
        let page = cx.service.daily_usage(&cx.caller, &cx.project, &query, cx.freshness).await?;
        let next = page.next.map(|UsageCursor { day, code }| match code {
            Some(code) => format!("{day}.{code}"),
            None => day.to_string(),
        });
        Ok(ListUsageResponse { days: page.rows.iter().map(shown_day).collect(), next })
    }
}

impl Handler for GetCodeStatsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let days = bounded("days", self.days, CODE_DAYS_DEFAULT, USAGE_DAYS_KEPT)?;
        let code = CodeName::new(self.code.as_str());
        let usage =
            cx.service.code_usage(&cx.caller, &cx.project, &code, days, cx.freshness).await?;
        let TaskTotals { ended, wait, run, used, .. } = &usage.totals;
        let bytes = |kib: u64| kib.saturating_mul(1024);
        let hundredths = used.cpu_ms.saturating_mul(100).checked_div(used.run_ms);
        let percentile = |of: &Histogram, percent| of.percentile(percent).map(|time| time.0);
        Ok(v1::CodeStats {
            code: self.code,
            complete: ended.complete,
            error: ended.error,
            timed_out: ended.timed_out,
            cancelled: ended.cancelled,
            run_ms: run.sum_ms,
            wait_ms: wait.sum_ms,
            run_ms_p50: percentile(run, 50),
            run_ms_p95: percentile(run, 95),
            run_ms_p99: percentile(run, 99),
            wait_ms_p50: percentile(wait, 50),
            wait_ms_p95: percentile(wait, 95),
            wait_ms_p99: percentile(wait, 99),
            final_failures: usage.totals.final_failures(),
            unresolved_failures: usage.unresolved_failures,
            days: usage.days.iter().map(shown_day).collect(),
            peak_memory_bytes_mean: used.memory_kib.checked_div(used.attempts).map(bytes),
            peak_memory_bytes_max: (used.attempts > 0).then(|| bytes(used.memory_kib_max)),
            cpus_mean: hundredths.map(|hundredths| hundredths as f64 / 100.0),
        })
    }
}

impl Handler for ListCodeStatsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let days = bounded("days", self.days, 0, LIST_DAYS_MAX)?;
        let sort = listed::<CodeSort>("sort", self.sort)?.unwrap_or_default();
        let found = cx.service.code_sums(&cx.caller, &cx.project, days, cx.freshness).await?;
        let codes = found.codes.iter().map(|(code, sums)| v1::CodeSummary {
            code: code.name.to_string(),
            revision: code.revision,
            paused: code.paused,
            changed_at_ms: code.changed_at.0,
            waiting: code.delayed + code.waiting,
            running: code.running,
            complete: sums.complete,
            failed: sums.failed,
            final_failures: sums.final_failures,
            unresolved_failures: code.unresolved_failures,
            wait_ms_mean: sums.wait_ms.checked_div(sums.started),
            run_ms_mean: sums.run_ms.checked_div(sums.started),
        });
        let mut codes: Vec<_> = codes.collect();
        // Stable, so equal ones stay in the order of their names.
        codes.sort_by_key(|code| {
            Reverse(match sort {
                CodeSort::Unspecified | CodeSort::Name => (None, 0),
                CodeSort::Rate => (Some(code.complete + code.failed), 0),
                CodeSort::Failures => (Some(code.final_failures), code.failed),
                CodeSort::Wait => (code.wait_ms_mean, 0),
                CodeSort::Run => (code.run_ms_mean, 0),
            })
        });
        Ok(v1::ListCodeStatsResponse { codes, from_ms: found.from.0, now_ms: found.now.0 })
    }
}

fn range(given: i32) -> Result<StatsRange, Refusal> {
    Ok(match listed::<v1::StatsRange>("range", given)? {
        Some(v1::StatsRange::Day) => StatsRange::Day,
        Some(_) | None => StatsRange::Hour,
    })
}

fn bounded(name: &str, given: u32, default: u64, max: u64) -> Result<u64, Refusal> {
    match u64::from(given) {
        0 => Ok(default),
        given if given <= max => Ok(given),
        _ => Err(Refusal::Bad(format!("{name} must be from 1 to {max}"))),
    }
}

/// Days since 1970-01-01; `None` for an empty text.
fn optional_day(name: &str, text: &str) -> Result<Option<u64>, Refusal> {
    if text.is_empty() {
        return Ok(None);
    }
    let date = text.parse::<NaiveDate>().ok().filter(|date| date.to_string() == text);
    let days = date.map(|date| (date - DateTime::UNIX_EPOCH.date_naive()).num_days());
    let why = || Refusal::Bad(format!("{name} must be a date from 1970 on, as YYYY-MM-DD"));
    days.and_then(|days| u64::try_from(days).ok()).map(Some).ok_or_else(why)
}

pub(crate) fn cursor(previous: &str) -> Result<Option<UsageCursor>, Refusal> {
    if previous.is_empty() {
        return Ok(None);
    }
    let (day, code) = match previous.split_once('.') {
        Some((day, code)) => (day, Some(code.into())),
        None => (previous, None),
    };
    let day =
        day.parse().map_err(|_| Refusal::Bad("previous must be the next of a page".into()))?;
    Ok(Some(UsageCursor { day, code }))
}

fn shown_point(point: &Point) -> v1::StatsPoint {
    v1::StatsPoint {
        at_ms: point.at.0,
        posted: point.activity.posted,
        acked: point.activity.acked,
        redelivered: point.activity.redelivered,
        expired: point.activity.expired,
        dead_lettered: point.activity.dead_lettered,
        push_delivered: point.activity.push_delivered,
        push_failed: point.activity.push_failed,
        tasks_complete: point.tasks_complete,
        tasks_failed: point.tasks_failed,
        tasks_final_failures: point.tasks_final_failures,
        messages: point.messages,
        tasks_waiting: point.tasks_waiting,
    }
}

fn shown_day(row: &DailyUsage) -> v1::UsageDay {
    let TaskTotals { ended, wait, run, .. } = &row.totals;
    let start = i64::try_from(row.day * DAY_MS).ok().and_then(DateTime::from_timestamp_millis);
    v1::UsageDay {
        day: start.unwrap_or_default().date_naive().to_string(),
        code: row.code.to_string(),
        final_failures: row.totals.final_failures(),
        complete: ended.complete,
        error: ended.error,
        timed_out: ended.timed_out,
        cancelled: ended.cancelled,
        run_ms: run.sum_ms,
        wait_ms: wait.sum_ms,
    }
}
