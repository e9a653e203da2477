//! Statistics: of queues and their consumers, a project's history, and daily usage.
//!
//! Invariant: a scoped caller learns nothing about a queue or code package that it may not read,
//! neither from a sum nor from a cursor.

use std::ops::ControlFlow;
use std::sync::Arc;

use bessemer_engine::read_activity::{self, Consumers, QueueHistory};
use bessemer_engine::read_blocked::{self, BoundedCount};
use bessemer_engine::read_outcomes::{self, CodeSums};
use bessemer_engine::read_stats::{self, ProjectStats};
pub use bessemer_engine::read_stats::{DailyUsage, Point, QueueStats};
use bessemer_engine::{read, read_queue_admin};
use bessemer_model::limits::USAGE_DAYS_KEPT;
use bessemer_model::stats::{StatsRange, TaskTotals, day_of};
use bessemer_model::{CodeName, Millis, ProjectId, QueueName, Rejection, TextMap};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, project_missing};
use crate::subscribers::redact_settings;

/// Log time lags while a group is idle. Reads add this node's clock to it, up to this much.
const CLOCK_LEAD_MAX: Millis = Millis::from_secs(60);
/// Index entries that are read to count the blocked messages of a queue.
const BLOCKED_COUNTED_MAX: usize = 250;
/// Days of a usage query without a first day.
const USAGE_DAYS_DEFAULT: u64 = 30;
/// A page of usage ends at the next day once it has passed over this many rows.
const USAGE_SCAN_ROWS_MAX: usize = 20_000;

/// A project's recent history and its present state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectHistory {
    pub now: Millis,
    pub points: Vec<Point>,
    pub current: ProjectStats,
}

/// A page of usage to read. Days are as `stats::day_of`, and both are included.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UsageQuery {
    pub from: Option<u64>,
    /// Default: today.
    pub to: Option<u64>,
    pub code: Option<CodeName>,
    pub after: Option<UsageCursor>,
    /// At least 1.
    pub count: usize,
}

/// The last row that was returned, or without `code` a day that is complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageCursor {
    pub day: u64,
    pub code: Option<Box<str>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UsagePage {
    pub rows: Vec<DailyUsage>,
    /// Set if more may follow.
    pub next: Option<UsageCursor>,
}

/// The usage of one code package.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CodeUsage {
    /// The sum of `days`.
    pub totals: TaskTotals,
    /// One for each day, oldest first.
    pub days: Vec<DailyUsage>,
    /// Failures of the last 24 hours that have no retry.
    pub unresolved_failures: u64,
}

/// A view of a project that exists.
struct StatsView {
    rows: Arc<dyn KvRead>,
    now: Millis,
}

impl Service {
    /// The queue's settings and statistics, its blocked messages and its tags. Subscribers'
    /// credentials need the right to manage it.
    pub async fn queue_stats(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<(QueueStats, BoundedCount, TextMap), ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        let view = self.stats_view(project, freshness).await?;
        let found = read_stats::queue(view.rows.as_ref(), project, queue, view.now)?;
        let mut found = found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?;
        redact_settings(caller, project, queue, &mut found.settings);
        let annotations = read_queue_admin::queue_annotations(view.rows.as_ref(), project, queue)??;
        let blocked = read_blocked::count(view.rows.as_ref(), project, queue, BLOCKED_COUNTED_MAX)?;
        Ok((found, blocked, annotations.tags))
    }

    /// `queue_stats` for names that this node has just listed. `None` for a queue that is missing.
    pub async fn listed_queues(
        &self,
        caller: &Caller,
        project: &ProjectId,
        names: &[QueueName],
    ) -> Result<Vec<Option<(QueueStats, BoundedCount)>>, ServiceError> {
        caller.may_read_some(project, Freshness::Stale)?;
        let view = self.stats_view(project, Freshness::Stale).await?;
        let mut queues = Vec::with_capacity(names.len());
        for name in names {
            caller.may_read_named(project, name.as_str(), Freshness::Stale)?;
            let mut found = read_stats::queue(view.rows.as_ref(), project, name, view.now)?;
            if let Some(found) = &mut found {
                redact_settings(caller, project, name, &mut found.settings);
            }
            let blocked =
                read_blocked::count(view.rows.as_ref(), project, name, BLOCKED_COUNTED_MAX)?;
            queues.push(found.map(|found| (found, blocked)));
        }
        Ok(queues)
    }

    /// The time of the read, and the queue's history.
    pub async fn queue_history(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        range: StatsRange,
        freshness: Freshness,
    ) -> Result<(Millis, QueueHistory), ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let found = read_activity::queue_history(rows.as_ref(), project, queue, range, now)?;
        Ok((now, found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?))
    }

    /// The time of the read, and who polled the queue. A scoped caller
    /// without `read:*` gets no ids, names or addresses.
    pub async fn queue_consumers(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<(Millis, Consumers), ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let found = read_activity::consumers(rows.as_ref(), project, queue)?;
        let mut found = found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?;
        if caller.may_read(project, freshness).is_err() {
            for consumer in found.recent.iter_mut().map(|seen| &mut seen.consumer) {
                consumer.actor = consumer.actor.split(':').next().unwrap_or_default().into();
                (consumer.name, consumer.address) = Default::default();
            }
        }
        Ok((now, found))
    }

    /// Sums over the whole project, so a scoped caller needs `read:*`.
    pub async fn project_history(
        &self,
        caller: &Caller,
        project: &ProjectId,
        range: StatsRange,
        freshness: Freshness,
    ) -> Result<ProjectHistory, ServiceError> {
        caller.may_read(project, freshness)?;
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let current = read_stats::project(rows.as_ref(), project)?;
        let current = current.ok_or_else(|| project_missing(project))?;
        let points = read_stats::points(rows.as_ref(), project, range, now)?;
        Ok(ProjectHistory { now, points, current })
    }

    /// The rows of the code packages that the caller may read, by day and then by name.
    pub async fn daily_usage(
        &self,
        caller: &Caller,
        project: &ProjectId,
        query: &UsageQuery,
        freshness: Freshness,
    ) -> Result<UsagePage, ServiceError> {
        match &query.code {
            Some(code) => caller.may_read_named(project, code.as_str(), freshness)?,
            None => caller.may_read_some(project, freshness)?,
        }
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let today = day_of(now);
        let to = query.to.unwrap_or(today).min(today);
        let from = query.from.unwrap_or_else(|| first_of(USAGE_DAYS_DEFAULT, to));
        let from = from.max(first_of(USAGE_DAYS_KEPT, today));
        let (from, after) = match &query.after {
            Some(UsageCursor { day, code: Some(code) }) if *day >= from => (*day, Some(&**code)),
            Some(UsageCursor { day, code: None }) => (from.max(day.saturating_add(1)), None),
            Some(_) | None => (from, None),
        };
        let mut page = UsagePage::default();
        if let Some(code) = query.code.as_ref().map(CodeName::as_str) {
            let from = from.saturating_add(u64::from(after.is_some_and(|after| after >= code)));
            for day in from..=to {
                let found = read_stats::usage_of_code(rows.as_ref(), project, day, code)?;
                if found.is_some_and(|row| page.add(row, query.count).is_break()) {
                    break;
                }
            }
            return Ok(page);
        }
        let (mut examined, mut last_day) = (0, from);
        read_stats::scan_usage(rows.as_ref(), project, from..=to, after, &mut |row| {
            if examined >= USAGE_SCAN_ROWS_MAX && row.day != last_day {
                page.next = Some(UsageCursor { day: last_day, code: None });
                return ControlFlow::Break(());
            }
            (examined, last_day) = (examined + 1, row.day);
            if caller.sees(&row.code) {
                page.add(row, query.count)
            } else {
                ControlFlow::Continue(())
            }
        })?;
        Ok(page)
    }

    /// The usage of a code package that exists, over the last `days`, at most `USAGE_DAYS_KEPT`.
    pub async fn code_usage(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeName,
        days: u64,
        freshness: Freshness,
    ) -> Result<CodeUsage, ServiceError> {
        let name = code.as_str();
        caller.may_read_named(project, name, freshness)?;
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let Some(stats) = read_stats::code(rows.as_ref(), project, code, now)? else {
            return Err(Rejection::CodeMissing { code: name.into() }.into());
        };
        let (today, mut usage) = (day_of(now), CodeUsage::default());
        for day in first_of(days.min(USAGE_DAYS_KEPT), today)..=today {
            let found = read_stats::usage_of_code(rows.as_ref(), project, day, name)?;
            let totals = found.map(|row| row.totals).unwrap_or_default();
            usage.totals.merge(&totals);
            usage.days.push(DailyUsage { day, code: name.into(), totals });
        }
        Ok(CodeUsage { unresolved_failures: stats.unresolved_failures, ..usage })
    }

    /// `read_outcomes::code_sums` of the code packages that the caller may read.
    pub async fn code_sums(
        &self,
        caller: &Caller,
        project: &ProjectId,
        days: u64,
        freshness: Freshness,
    ) -> Result<CodeSums, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let StatsView { rows, now } = self.stats_view(project, freshness).await?;
        let id = project.clone();
        let read = move || read_outcomes::code_sums(rows.as_ref(), &id, days, now);
        let mut found = self.paced(project, read).await??;
        found.codes.retain(|(code, _)| caller.sees(code.name.as_str()));
        Ok(found)
    }

    async fn stats_view(
        &self,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<StatsView, ServiceError> {
        let rows = self.view(project, freshness).await?;
        self.project_exists(rows.as_ref(), project)?;
        let group = read::group(rows.as_ref())?;
        let clock = Millis(self.runtime.wall_ms());
        let now = clock.clamp(group.log_time, group.log_time.after(CLOCK_LEAD_MAX));
        Ok(StatsView { rows, now })
    }
}

impl UsagePage {
    /// Adds the row, or ends the page if it has `count` already.
    fn add(&mut self, row: DailyUsage, count: usize) -> ControlFlow<()> {
        if let Some(last) = self.rows.last().filter(|_| self.rows.len() >= count) {
            self.next = Some(UsageCursor { day: last.day, code: Some(last.code.clone()) });
            return ControlFlow::Break(());
        }
        self.rows.push(row);
        ControlFlow::Continue(())
    }
}

/// The first of `count` days that end with `last`.
fn first_of(count: u64, last: u64) -> u64 {
    (last + 1).saturating_sub(count)
}
