//! Reads of how tasks have ended recently: unresolved failures, and sums per code package.
//!
//! `now` is as in `read_stats.rs`. Before cluster version 4, only days have sums.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bessemer_model::limits::CODES_MAX;
use bessemer_model::stats::{DAY_MS, TaskTotals, day_of};
use bessemer_model::{CodeId, Millis, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::list;
use crate::project::lookup::number_of;
use crate::queries::read_stats::{self, CodeStats};
use crate::queries::read_work::{self, TaskView};
use crate::tables::outcomes::{DayWindow, HourWindow, unresolved_key, unresolved_task};
pub use crate::tables::outcomes::{RecentRuns, TaskSums};

/// Failures are counted by the hour. If the oldest hour has more than this many, they all count
/// until the last of them is a day old.
const COUNTED_MAX: u64 = 250;

/// Up to `count` unresolved failures that ended within the times, newest first.
fn entries(
    view: &dyn KvRead,
    (project, code): (u64, CodeId),
    (from, to): (Millis, Millis),
    count: u64,
) -> Result<Vec<TaskId>, Fault> {
    let first = unresolved_key(project, code, to, TaskId(u64::MAX));
    let end = unresolved_key(project, code, from, TaskId(0));
    let found = list(view, Table::Row, &first, &end, count as usize)?;
    found.iter().map(|(key, _)| unresolved_task(key)).collect()
}

fn day_before(now: Millis) -> Millis {
    Millis(now.0.saturating_sub(DAY_MS))
}

/// Unresolved failures of the last 24 hours. It reads rows only while some are about that old.
pub(crate) fn unresolved_count(
    view: &dyn KvRead,
    owner: (u64, CodeId),
    hours: &DayWindow,
    now: Millis,
) -> Result<u64, Fault> {
    let from = day_before(now);
    let ([all], [oldest]) = (hours.sum(from, now), hours.sum(from, from));
    if oldest == 0 {
        return Ok(all);
    }
    let times = (from, Millis(DayWindow::start(now).after(DayWindow::STEP).0 - 1));
    let left = if oldest <= COUNTED_MAX {
        entries(view, owner, times, oldest)?.len() as u64
    } else {
        entries(view, owner, times, 1)?.len() as u64 * oldest
    };
    Ok(all - oldest + left)
}

/// The newest of `code.unresolved_failures`.
pub fn newest_unresolved(
    view: &dyn KvRead,
    project: &ProjectId,
    code: &CodeStats,
    now: Millis,
) -> Result<Option<TaskView>, Fault> {
    if code.unresolved_failures == 0 {
        return Ok(None);
    }
    let Some(number) = number_of(view, project)? else { return Ok(None) };
    let newest = entries(view, (number, code.id), (day_before(now), now), 1)?.pop();
    newest.map_or(Ok(None), |id| read_work::task(view, project, id))
}

/// A sample of a code package's unresolved failures of the last 24 hours, oldest first.
pub struct UnresolvedSample {
    /// No failure before or between these is missing.
    pub oldest: Vec<TaskId>,
    /// Empty if `oldest` has all failures.
    pub newest: Vec<TaskId>,
}

/// Up to `count` of the oldest failures, and as many of the newest.
pub fn unresolved_sample(
    view: &dyn KvRead,
    project: &ProjectId,
    code: CodeId,
    count: usize,
    now: Millis,
) -> Result<UnresolvedSample, Fault> {
    let number = number_of(view, project)?;
    let until = |to: u64| -> Result<Vec<TaskId>, Fault> {
        let Some(number) = number else { return Ok(Vec::new()) };
        let found = entries(view, (number, code), (day_before(now), Millis(to)), count as u64 + 1)?;
        Ok(found.into_iter().rev().collect())
    };
    let newest = until(now.0)?;
    if newest.len() <= count {
        return Ok(UnresolvedSample { oldest: newest, newest: Vec::new() });
    }
    // The index can be read only from the newest, so this bisects for a time with few before it.
    let (mut few, mut many) = (day_before(now).0, now.0);
    while many - few > 1 {
        let middle = few.midpoint(many);
        *(if until(middle)?.len() <= count { &mut few } else { &mut many }) = middle;
    }
    Ok(UnresolvedSample { oldest: until(few)?, newest })
}

/// All code packages of a project by name, each with the tasks that ended in a period.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CodeSums {
    pub from: Millis,
    pub now: Millis,
    pub codes: Vec<(CodeStats, TaskSums)>,
}

/// Over the last `days` UTC days, or with 0 over the last 60 to 70 minutes. Reads one row for each
/// day on which a code package had tasks, so the caller bounds `days`.
pub fn code_sums(
    view: &dyn KvRead,
    project: &ProjectId,
    days: u64,
    now: Millis,
) -> Result<CodeSums, Fault> {
    let codes = read_stats::codes(view, project, "", CODES_MAX as u32, now)?;
    let (from, sums): (Millis, Vec<TaskSums>) = if days == 0 {
        (HourWindow::start(now), codes.iter().map(|code| code.last_hour).collect())
    } else {
        let first = (day_of(now) + 1).saturating_sub(days);
        let mut totals: BTreeMap<&str, TaskTotals> =
            codes.iter().map(|code| (code.name.as_str(), TaskTotals::default())).collect();
        read_stats::scan_usage(view, project, first..=day_of(now), None, &mut |row| {
            if let Some(sum) = totals.get_mut(&*row.code) {
                sum.merge(&row.totals);
            }
            ControlFlow::Continue(())
        })?;
        let values = codes.iter().map(|code| TaskSums::values_of(&totals[code.name.as_str()]));
        (Millis(first * DAY_MS), values.map(TaskSums::from_values).collect())
    };
    Ok(CodeSums { from, now, codes: codes.into_iter().zip(sums).collect() })
}
