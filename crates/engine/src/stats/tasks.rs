//! Counts tasks and missed scheduled runs: per project, per code package, and per day.

use bessemer_model::limits::{USAGE_CODES_PER_DAY_MAX, USAGE_DAYS_KEPT};
use bessemer_model::stats::{TaskTotals, UsageTotals, day_of};
use bessemer_model::work::{End, Ran};
use bessemer_model::{ClusterVersion, Millis, TaskId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::State;
use crate::stats::{failures, history};
use crate::tables::outcomes::TaskSums;
use crate::tables::read;
use crate::tables::schedule::ScheduleRow;
use crate::tables::stats::{self, CodeStatsRow, Reading, Series, TaskCounters};
use crate::tables::task::{AttemptRow, TaskRow};
use crate::tables::usage::WorkUsage;
use crate::task::source;

/// Expired usage rows that are deleted for each new one.
const PRUNE_ROWS_MAX: usize = 4;

/// Call it before a task of the project is created or changes its state.
pub(crate) fn before_change(state: &mut State, project: u64) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V2) {
        return Ok(());
    }
    let (mut usage, step) = (state.work_usage(project)?, history::step_of(state.now()));
    if usage.counters.step != step {
        history::begin_step(state, project, Series::Tasks, usage.counters.step, reading(&usage));
        usage.counters.step = step;
        state.save_work_usage(project, usage);
    }
    Ok(())
}

pub(crate) fn reading(usage: &WorkUsage) -> Reading {
    let ended = usage.counters.ended;
    let totals = [ended.complete, ended.failed(), usage.retried_failures, 0, 0, 0, 0];
    Reading { totals, level: usage.waiting() }
}

fn update(
    state: &mut State,
    project: u64,
    change: impl FnOnce(&mut TaskCounters),
) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V2) {
        let mut usage = state.work_usage(project)?;
        change(&mut usage.counters);
        state.save_work_usage(project, usage);
    }
    Ok(())
}

/// A new task has a delay.
pub(crate) fn delay_began(state: &mut State, project: u64, task: TaskId) -> Result<(), Fault> {
    update(state, project, |counters| {
        counters.delayed += 1;
        // Only a replaced or a suspended task can be older.
        if counters.delayed_from == 0 || counters.delayed_from > task.0 {
            counters.delayed_from = task.0;
        }
    })
}

/// A task is no longer delayed.
pub(crate) fn delay_ended(state: &mut State, project: u64, task: TaskId) -> Result<(), Fault> {
    update(state, project, |counters| {
        let was_counted = counters.delayed_from != 0 && counters.delayed_from <= task.0;
        // A suspended task of cluster version 1 can move `delayed_from` past uncounted ones.
        counters.delayed = counters.delayed.saturating_sub(was_counted.into());
    })
}

/// A failed task got an automatic retry.
pub(crate) fn retried(state: &mut State, project: u64) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V3) {
        let usage = state.work_usage(project)?;
        state.save_work_usage(project, WorkUsage { retried: usage.retried + 1, ..usage });
    }
    Ok(())
}

/// Runs of a schedule created no task, because they were late or refused. The caller saves the row.
pub(crate) fn runs_missed(
    state: &mut State,
    row: &mut ScheduleRow,
    count: u64,
) -> Result<(), Fault> {
    if count == 0 || !state.is_at_least(ClusterVersion::V2) {
        return Ok(());
    }
    row.missed.count += count;
    row.missed.last_at = state.now();
    update(state, row.project, |counters| counters.missed_runs += count)
}

/// Counts a task whose row has just been given its end, before its messages are settled.
/// `runs_again` is true if it is about to get an automatic retry.
pub(crate) fn ended(
    state: &mut State,
    id: TaskId,
    row: &TaskRow,
    ran: &Ran,
    runs_again: bool,
) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V2) {
        return Ok(());
    }
    let (now, end, mut one) = (state.now(), ran.end, totals_of(row, ran.end));
    let key = stats::code_key(row.project, row.code);
    let mut code = read(&state.rows, Table::Row, &key, CodeStatsRow::decode)?.unwrap_or_default();
    if state.is_at_least(ClusterVersion::V4) {
        let has_retry = runs_again || row.again.is_some();
        if one.ended.failed() > 0 && (has_retry || is_redelivered(state, row, ran)?) {
            one.retried = 1;
        } else if let Some(entry) = failures::key_of(id, row) {
            state.rows.put(Table::Row, entry, Vec::new());
            code.unresolved.add(now, [1]);
        }
        code.last_hour.add(now, TaskSums::values_of(&one));
    }
    code.totals.merge(&one);
    match end {
        End::Complete => {
            code.completed.count(now);
            code.failures_in_a_row = 0;
        }
        // It has submitted its own retry. An automatic one does not exist yet.
        End::Error | End::TimedOut if row.again.is_some() => {}
        End::Error | End::TimedOut => {
            code.failed.count(now);
            code.failures_in_a_row += 1;
            code.last_failure = Some((now, id));
        }
        End::Cancelled => {}
    }
    state.save_row(key, code);

    // Only the daily rows have these.
    row.attempts.iter().for_each(|attempt| one.used.merge(&UsageTotals::of(&attempt.took)));
    let mut usage = state.work_usage(row.project)?;
    usage.counters.ended.count(end);
    usage.retried_failures += one.retried;
    add_usage(state, row, &one, &mut usage.counters)?;
    state.save_work_usage(row.project, usage);
    Ok(())
}

/// Whether a queue delivers a message of this failed task again, and dead-letters none.
fn is_redelivered(state: &State, row: &TaskRow, ran: &Ran) -> Result<bool, Fault> {
    let mut returns = false;
    for message in row.sources() {
        match source::fate(state, row, ran.result.as_deref(), message)? {
            Some(fate) if fate.comes_back || fate.is_given_up => returns = true,
            Some(_) => return Ok(false),
            None => {}
        }
    }
    Ok(returns)
}

fn totals_of(row: &TaskRow, end: End) -> TaskTotals {
    let mut totals = TaskTotals::default();
    totals.ended.count(end);
    let first = row.flow.steps.suspensions.as_ref().map(|it| it.first_started);
    if let Some(started_at) = first.or_else(|| row.attempts.iter().find_map(started_at)) {
        let dropped = row.suspensions().dropped_run;
        totals.wait.observe(Millis(started_at.0.saturating_sub(row.first_in_line().0)));
        totals.run.observe(row.attempts.iter().map(run_time).fold(dropped, Millis::after));
    }
    totals
}

/// A runner that was restarted may report an end without having reported the start.
fn started_at(attempt: &AttemptRow) -> Option<Millis> {
    attempt.started_at.or((attempt.took.run > Millis::ZERO).then_some(attempt.assigned_at))
}

/// As the runner measured it, or by the log if the attempt was lost.
pub(crate) fn run_time(attempt: &AttemptRow) -> Millis {
    match (attempt.took.run, attempt.started_at, attempt.ended_at) {
        (Millis::ZERO, Some(start), Some(end)) => Millis(end.0.saturating_sub(start.0)),
        (measured, ..) => measured,
    }
}

fn add_usage(
    state: &mut State,
    row: &TaskRow,
    one: &TaskTotals,
    counters: &mut TaskCounters,
) -> Result<(), Fault> {
    let day = day_of(state.now());
    let mut key = stats::usage_key(row.project, day, row.code_name.as_str());
    if state.update_row(&key, stats::decode_usage, |totals| totals.merge(one))?.is_some() {
        return Ok(());
    }
    if counters.usage_day != day {
        (counters.usage_day, counters.usage_rows) = (day, 0);
    }
    let mut known = None;
    if counters.usage_rows < USAGE_CODES_PER_DAY_MAX {
        counters.usage_rows += 1;
        prune_usage(state, row.project, day, counters)?;
    } else {
        key = stats::usage_key(row.project, day, "");
        known = read(&state.rows, Table::Row, &key, stats::decode_usage)?;
    }
    let mut totals = known.unwrap_or_default();
    totals.merge(one);
    state.save_row(key, totals);
    Ok(())
}

/// Deletes a few expired rows. Without a timer, a clock that jumps ahead cannot erase the history.
fn prune_usage(
    state: &mut State,
    project: u64,
    today: u64,
    counters: &mut TaskCounters,
) -> Result<(), Fault> {
    let kept_from = (today + 1).saturating_sub(USAGE_DAYS_KEPT);
    let from = stats::usage_key(project, counters.usage_from, "");
    let to = stats::usage_key(project, kept_from, "");
    let expired = state.rows.list(Table::Row, &from, &to, PRUNE_ROWS_MAX)?;
    counters.usage_from = match expired.get(PRUNE_ROWS_MAX - 1) {
        Some((last, _)) => stats::usage_of(last)?.0,
        None => kept_from,
    };
    for (key, _) in expired {
        state.rows.delete(Table::Row, key);
    }
    Ok(())
}
