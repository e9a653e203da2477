//! Reads of the statistics: of queues, projects and code packages, and daily usage.
//!
//! Not here: how fresh the view is, and who may read. Ages, rates and steps are relative to the
//! caller's `now`, which must not be before the view's log time (`read::group`). With that log time,
//! all replicas at one index return the same numbers. At cluster version 1 all counters are 0 and
//! all ages unknown. A missing project has no queues, code packages or usage.

use std::ops::{ControlFlow, RangeInclusive};

use bessemer_model::stats::{Activity, EndCounts, StatsRange, TaskTotals};
use bessemer_model::{
    CodeId, CodeName, Millis, Position, ProjectId, QueueName, QueueSettings, Quota, ScheduleId,
    StoreId, TaskId, Usage,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{list, page};
use crate::project::lookup::{find_project, number_of};
use crate::push::channels::read_channels;
use crate::queries::read::text_after;
use crate::queries::read_messages::oldest_by_priority;
use crate::queries::read_outcomes::unresolved_count;
use crate::queue::lookup::find_queue;
use crate::stats::{history, messages, tasks};
pub use crate::tables::batch::BatchTotals;
use crate::tables::code::{self, CodeRow};
use crate::tables::message::{self, MessageRow};
use crate::tables::outcomes::{HourWindow, TaskSums};
use crate::tables::prefixes::index;
use crate::tables::queue::{self, QueueRow};
use crate::tables::schedule::{self, ScheduleRow};
pub use crate::tables::stats::MissedRuns;
use crate::tables::stats::{self, CodeStatsRow, Series};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{number_at, read};

/// A queue's messages by state, and what has happened to them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueStats {
    pub name: QueueName,
    /// With the credentials of subscribers.
    pub settings: QueueSettings,
    /// Not reserved, delayed or buried. Includes messages behind an older one of their ordering key.
    pub ready: u64,
    /// Of a push queue: the messages that have unfinished deliveries.
    pub reserved: u64,
    pub delayed: u64,
    pub buried: u64,
    /// Failed pushes that wait for a redrive of this queue. `size` leaves them out.
    pub failed: u64,
    /// Messages that ever came in, by a post or a move.
    pub total: u64,
    /// How long the oldest message that waits for a consumer or subscriber has been in this queue.
    /// `None` if there is none, or if it was posted at cluster version 1.
    pub oldest_age: Option<Millis>,
    /// Since the queue was created.
    pub activity: Activity,
    /// Posted messages that were not stored because of their deduplication id, since then.
    pub deduplicated: u64,
    /// Estimates for the last minute.
    pub posted_per_minute: u64,
    pub acked_per_minute: u64,
}

impl QueueStats {
    /// Messages in any state.
    pub fn size(&self) -> u64 {
        self.ready + self.reserved + self.delayed + self.buried
    }
}

/// `None` if the queue is missing. One seek per priority, or per subscriber, that has a backlog.
pub fn queue(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &QueueName,
    now: Millis,
) -> Result<Option<QueueStats>, Fault> {
    let row = find_queue(view, project, name)?;
    row.map(|row| queue_stats(view, name.clone(), row, now)).transpose()
}

/// Up to `count` queues by ascending name, after `previous`, which is empty for the first.
pub fn queues(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: u32,
    now: Millis,
) -> Result<Vec<QueueStats>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let prefix = queue::prefix(number);
    let rows = page(view, &prefix, previous, "", count)?;
    let queues = rows.iter().map(|(key, value)| {
        let name = QueueName::new(text_after(key, prefix.len())?);
        queue_stats(view, name, QueueRow::decode(value)?, now)
    });
    queues.collect()
}

fn queue_stats(
    view: &dyn KvRead,
    name: QueueName,
    row: QueueRow,
    now: Millis,
) -> Result<QueueStats, Fault> {
    Ok(QueueStats {
        name,
        ready: row.unsent(),
        reserved: row.reserved,
        delayed: row.delayed,
        buried: row.flow.buried.count,
        failed: row.push.kept,
        total: row.total,
        oldest_age: waits_since(view, &row)?.map(|since| Millis(now.0.saturating_sub(since.0))),
        activity: row.counters.totals,
        deduplicated: row.flow.deduplicated,
        posted_per_minute: row.counters.posted.estimate(now),
        acked_per_minute: row.counters.acked.estimate(now),
        settings: row.settings,
    })
}

/// The earliest time of the messages at the front of the queue and of its subscribers' channels,
/// and of those that they know to be parked.
fn waits_since(view: &dyn KvRead, row: &QueueRow) -> Result<Option<Millis>, Fault> {
    let mut indexes: Vec<(StoreId, Position)> = Vec::new();
    let mut positions = Vec::from_iter(row.old_parked.0);
    positions.extend(oldest_by_priority(view, row)?);
    if row.settings.push.is_some() && row.reserved > 0 {
        for channel in read_channels(view, row.store)?.into_values() {
            indexes.extend((channel.ready > 0).then_some((channel.index, channel.ready_from)));
            positions.extend(channel.old_parked.0);
        }
    }
    for (index, from) in indexes {
        let (from, to) =
            (message::ready_key(index, from), message::store_end(index::READY_MESSAGE, index));
        let Some((first, _)) = list(view, Table::Index, &from, &to, 1)?.pop() else { continue };
        positions.push(Position(number_at(&first, 9)?));
    }
    let mut times = Vec::new();
    for position in positions {
        let key = message::key(row.store, position);
        let found = read(view, Table::Row, &key, MessageRow::decode)?
            .ok_or_else(|| Fault::corrupt("a waiting message is missing", key))?;
        times.extend(found.details.waits_since());
    }
    Ok(times.into_iter().min())
}

/// A project's lifetime totals, and what it has now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProjectStats {
    /// Of all queues, including deleted ones.
    pub activity: Activity,
    /// Of all code packages, including deleted ones.
    pub tasks_ended: EndCounts,
    /// Scheduled runs that were too late, or could not create their task.
    pub missed_runs: u64,
    /// Automatic retries since cluster version 3.
    pub tasks_retried: u64,
    /// Submits that found an unfinished task of their unique value.
    pub tasks_deduplicated: u64,
    /// As configured; see `Quota::in_force`.
    pub quota: Quota,
    pub usage: Usage,
    pub codes: u64,
    /// Those that have not ended.
    pub schedules: u64,
    /// A task that was delayed at cluster version 1 counts as waiting.
    pub tasks_delayed: u64,
    pub tasks_waiting: u64,
    pub tasks_running: u64,
    /// Of the tasks that have not ended.
    pub payload_bytes: u64,
    pub package_bytes: u64,
    /// Finished tasks that are kept, and the size of their payloads, logs and results.
    pub history_tasks: u64,
    pub history_bytes: u64,
    /// The limits in force on finished and on unfinished tasks.
    pub history_tasks_max: u64,
    pub tasks_max: u64,
    /// Slots that `tasks_running` use, and their limit.
    pub slots_used: u64,
    pub running_max: Option<u32>,
}

/// `None` if the project is missing. Reads two rows.
pub fn project(view: &dyn KvRead, id: &ProjectId) -> Result<Option<ProjectStats>, Fault> {
    let Some(row) = find_project(view, id)? else { return Ok(None) };
    let work = work_usage(view, row.number)?;
    Ok(Some(ProjectStats {
        activity: row.counters.totals,
        tasks_ended: work.counters.ended,
        missed_runs: work.counters.missed_runs,
        tasks_retried: work.retried,
        tasks_deduplicated: work.deduplicated,
        quota: row.quota,
        usage: row.usage,
        codes: work.codes,
        schedules: work.schedules,
        tasks_delayed: work.counters.delayed,
        tasks_waiting: work.waiting(),
        tasks_running: work.running,
        payload_bytes: work.payload_bytes,
        package_bytes: work.package_bytes,
        history_tasks: work.ended,
        history_bytes: work.ended_bytes,
        history_tasks_max: work.history_tasks_max(),
        tasks_max: work.limits().tasks_max,
        slots_used: work.slots(),
        running_max: work.share.running_max,
    }))
}

/// With the limits of the present cluster version, even if it was saved before an upgrade.
pub(crate) fn work_usage(view: &dyn KvRead, project: u64) -> Result<WorkUsage, Fault> {
    let usage =
        read(view, Table::Row, &usage::key(project), WorkUsage::decode)?.unwrap_or_default();
    let is_version_5 = usage.is_version_5
        || crate::read::group(view)?.cluster_version >= bessemer_model::ClusterVersion::V5.0;
    Ok(WorkUsage { is_version_5, ..usage })
}

/// What happened in one step, and the backlog at its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// Start of the step.
    pub at: Millis,
    pub activity: Activity,
    pub tasks_complete: u64,
    /// Errors and timeouts.
    pub tasks_failed: u64,
    /// As `TaskTotals::final_failures`.
    pub tasks_final_failures: u64,
    pub messages: u64,
    pub tasks_waiting: u64,
}

/// Every step of the range, oldest first; the last one contains `now`.
pub fn points(
    view: &dyn KvRead,
    project: &ProjectId,
    range: StatsRange,
    now: Millis,
) -> Result<Vec<Point>, Fault> {
    let Some(row) = find_project(view, project)? else { return Ok(Vec::new()) };
    let steps =
        |series, present| history::read_steps(view, (row.number, series), range, now, present);
    let of_messages = steps(Series::Messages, messages::reading(&row))?;
    let of_tasks = steps(Series::Tasks, tasks::reading(&work_usage(view, row.number)?))?;
    let first = now.0 / range.step().0 + 1 - of_messages.len() as u64;
    let points = (first..).zip(of_messages).zip(of_tasks).map(|((step, messages), tasks)| Point {
        at: Millis(step * range.step().0),
        activity: stats::activity_of(messages.totals),
        tasks_complete: tasks.totals[0],
        tasks_failed: tasks.totals[1],
        tasks_final_failures: tasks.totals[1].saturating_sub(tasks.totals[2]),
        messages: messages.level,
        tasks_waiting: tasks.level,
    });
    Ok(points.collect())
}

/// The tasks of a code package.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CodeStats {
    pub id: CodeId,
    pub name: CodeName,
    pub revision: u32,
    pub changed_at: Millis,
    pub paused: bool,
    pub delayed: u64,
    pub waiting: u64,
    pub running: u64,
    /// Keys with waiting or running tasks, and waiting tasks whose key is at a limit.
    pub keys: u64,
    pub key_limited: u64,
    /// Set if it takes batches.
    pub batches: Option<BatchTotals>,
    /// Its rate limit allows no start now.
    pub is_throttled: bool,
    /// Since the code package was created.
    pub totals: TaskTotals,
    /// Estimates for the last hour. A task counts in them for one to two hours.
    pub completed_last_hour: u64,
    pub failed_last_hour: u64,
    /// Errors and timeouts since the last task that completed.
    pub failures_in_a_row: u64,
    /// The last task that ended with an error or timed out, and when.
    pub last_failure: Option<(Millis, TaskId)>,
    /// Of the last 60 to 70 minutes, from cluster version 4.
    pub last_hour: TaskSums,
    /// Failures of the last 24 hours that have no retry, from cluster version 4.
    pub unresolved_failures: u64,
}

/// Up to `count` code packages by ascending name, after `previous`, which is empty for the first.
pub fn codes(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: u32,
    now: Millis,
) -> Result<Vec<CodeStats>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let names = page(view, &code::names(number), previous, "", count)?;
    names.iter().map(|(_, id)| code_stats(view, number, id, now)).collect()
}

/// The functions that have tasks, but were never registered.
pub fn unknown_codes(
    view: &dyn KvRead,
    project: &ProjectId,
    now: Millis,
) -> Result<Vec<CodeStats>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let count = crate::code::unknown::NAMES_MAX as u32;
    let names = page(view, &code::unknown_names(number), "", "", count)?;
    names.iter().map(|(_, id)| code_stats(view, number, id, now)).collect()
}

/// `None` if the code package is missing.
pub fn code(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &CodeName,
    now: Millis,
) -> Result<Option<CodeStats>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(None) };
    let id = view.get(Table::Row, &code::name_key(number, name))?;
    id.map(|id| code_stats(view, number, &id, now)).transpose()
}

/// `id` is the value of the row that has the code's name.
fn code_stats(view: &dyn KvRead, number: u64, id: &[u8], now: Millis) -> Result<CodeStats, Fault> {
    let id = CodeId(number_at(id, 0)?);
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?
        .ok_or_else(|| Fault::corrupt("a name has no code", code::key(id)))?;
    let key = stats::code_key(number, id);
    let ended = read(view, Table::Row, &key, CodeStatsRow::decode)?.unwrap_or_default();
    Ok(CodeStats {
        id,
        name: row.name,
        revision: row.revision,
        changed_at: row.changed_at,
        paused: row.paused,
        delayed: row.delayed,
        waiting: row.waiting,
        running: row.running,
        keys: row.flow.active_keys(),
        key_limited: row.flow.limited,
        batches: row.window.map(|window| window.totals),
        is_throttled: row.flow.throttled_until.is_some(),
        totals: ended.totals,
        completed_last_hour: ended.completed.estimate(now),
        failed_last_hour: ended.failed.estimate(now),
        failures_in_a_row: ended.failures_in_a_row,
        last_failure: ended.last_failure,
        last_hour: TaskSums::from_values(ended.last_hour.sum(HourWindow::start(now), now)),
        unresolved_failures: unresolved_count(view, (number, id), &ended.unresolved, now)?,
    })
}

/// `None` if the schedule is missing or has missed no run.
pub fn missed_runs(view: &dyn KvRead, id: ScheduleId) -> Result<Option<MissedRuns>, Fault> {
    let row = read(view, Table::Row, &schedule::key(id), ScheduleRow::decode)?;
    Ok(row.map(|row| row.missed).filter(|missed| missed.count > 0))
}

/// The tasks of one code package that ended on one day.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DailyUsage {
    /// As `stats::day_of`.
    pub day: u64,
    /// Empty for the sum of those beyond `USAGE_CODES_PER_DAY_MAX`.
    pub code: Box<str>,
    pub totals: TaskTotals,
}

/// The usage of one code package on one day. Expired rows are returned until they are deleted.
pub fn usage_of_code(
    view: &dyn KvRead,
    project: &ProjectId,
    day: u64,
    code: &str,
) -> Result<Option<DailyUsage>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(None) };
    let totals = read(view, Table::Row, &stats::usage_key(number, day, code), stats::decode_usage)?;
    Ok(totals.map(|totals| DailyUsage { day, code: code.into(), totals }))
}

/// Passes the usage rows of `days` to `each`, by day and then by name, until it breaks. On the first
/// day, they start after the name `after`. Expired rows are included until they are deleted.
pub fn scan_usage(
    view: &dyn KvRead,
    project: &ProjectId,
    days: RangeInclusive<u64>,
    after: Option<&str>,
    each: &mut dyn FnMut(DailyUsage) -> ControlFlow<()>,
) -> Result<(), Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(()) };
    let mut from = stats::usage_key(number, *days.start(), after.unwrap_or_default());
    from.extend(after.map(|_| 0u8));
    let to = stats::usage_key(number, days.end().saturating_add(1), "");
    if from >= to {
        return Ok(());
    }
    let decode = |key: &[u8], value: &[u8]| -> Result<DailyUsage, Fault> {
        let (day, code) = stats::usage_of(key)?;
        Ok(DailyUsage { day, code: code.into(), totals: stats::decode_usage(value)? })
    };
    let mut result = Ok(());
    view.scan(Table::Row, &from, &to, &mut |key, value| match decode(key, value) {
        Ok(row) => each(row),
        Err(fault) => {
            result = Err(fault);
            ControlFlow::Break(())
        }
    })?;
    result
}
