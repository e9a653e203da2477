//! Suspends a task whose attempt has begun a wait, and resumes it.
//!
//! Invariants: a suspended task is delayed until its wait's deadline, and that wait is open; it
//! holds no slot, permit or revision; unless the task is cancelled, no end of the attempt ends it.

use bessemer_model::work::step::{SUSPENDED_ATTEMPTS_KEPT, StepKind, StepState};
use bessemer_model::work::{Ran, TaskState, Took};
use bessemer_model::{Millis, TaskId};

use crate::apply::work::OpenCode;
use crate::code::move_waiting::move_one;
use crate::fault::Fault;
use crate::pool::aim;
use crate::reference::link;
use crate::state::State;
use crate::stats::tasks as stats;
use crate::step::{journal, wait};
use crate::tables::task::TaskRow;
use crate::tables::task_steps::Suspensions;
use crate::tables::timer::Timer;
use crate::task::{cancel, life, spans};
use crate::task_group::awaited;

/// Ends an attempt that has begun a wait. The caller saves the code.
pub(crate) fn suspend(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    took: Option<Took>,
) -> Result<(), Fault> {
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    // The report of its start may not have arrived.
    attempt.started_at.get_or_insert(attempt.assigned_at);
    let took = took.unwrap_or(attempt.took);
    if row.cancelled || link::is_cancelled(state, row.project, &row.flow.reference)? {
        return life::finish(state, code, id, row, Ran { took, ..cancel::ran("") });
    }
    end_attempt(state, code, id, &mut row, took)?;
    (row.flow.steps.has_waited, row.flow.outcome.throttled) = (true, None);
    let wait = row.flow.steps.wait.take().expect("only a task with a wait is suspended");
    if wait::refresh(state, row.run(id), &wait)?.state == StepState::Open {
        row.state = TaskState::Delayed { until: wait.deadline };
        row.flow.steps.wait = Some(wait);
        count(state, row.project, 1)?;
    } else {
        (row.state, row.in_line_since) = (TaskState::Waiting, state.now());
    }
    enter(state, code, id, row)
}

/// Ends the newest attempt of a task that will continue later. Neither this attempt nor an earlier
/// one counts towards the limit of lost attempts afterwards.
pub(super) fn end_attempt(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
    took: Took,
) -> Result<(), Fault> {
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    attempt.started_at.get_or_insert(attempt.assigned_at);
    attempt.end(state.now(), took);
    aim::begun(state, id, row)?;
    spans::ended(state, id, row);
    life::take_out(state, code, id, row)?;
    record(row);
    Ok(())
}

/// Delays or queues a task after `end_attempt`, as its state says, and saves it.
pub(super) fn enter(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    follow_newest(state, code, &mut row)?;
    life::need(state, &row, 1)?;
    life::enter(state, code, id, row)
}

/// Notes that the newest attempt ended in a suspension, and drops the oldest ones.
fn record(row: &mut TaskRow) {
    let attempt = row.attempt();
    let first = Suspensions {
        first_in_line: row.in_line_since,
        first_started: row.attempts.iter().find_map(|it| it.started_at).unwrap_or(Millis::ZERO),
        ..Suspensions::default()
    };
    let past = row.flow.steps.suspensions.get_or_insert_with(|| Box::new(first));
    past.attempt = attempt;
    for old in row.attempts.drain(..row.attempts.len().saturating_sub(SUSPENDED_ATTEMPTS_KEPT)) {
        past.dropped += 1;
        past.dropped_run = past.dropped_run.after(stats::run_time(&old));
    }
}

fn count(state: &mut State, project: u64, change: i64) -> Result<(), Fault> {
    let mut usage = state.work_usage(project)?;
    usage.suspended = usage.suspended.checked_add_signed(change).expect("it was counted");
    state.save_work_usage(project, usage);
    Ok(())
}

/// Gives a task whose run has waited the newest revision, or none while it is delayed. The task must
/// not be counted for a revision.
pub(super) fn follow_newest(
    state: &State,
    code: &OpenCode,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    if !row.flow.steps.has_waited {
        return Ok(());
    }
    row.flow.is_unpinned = matches!(row.state, TaskState::Delayed { .. });
    if row.flow.is_unpinned { Ok(()) } else { move_one(state, code, row) }
}

/// Resumes the task if it is suspended for the wait `name`, which has just got its outcome.
pub(crate) fn wake(state: &mut State, id: TaskId, name: &str) -> Result<(), Fault> {
    let row = state.find_task(id)?.filter(TaskRow::is_suspended);
    match row.and_then(|row| row.flow.steps.wait) {
        Some(wait) if *wait.name == *name => {
            life::come_due(state, &Timer::Task { due: wait.deadline, task: id }, id)
        }
        Some(_) | None => Ok(()),
    }
}

/// Called for every task that stops being delayed, while it still is.
pub(super) fn leave(state: &mut State, row: &mut TaskRow) -> Result<(), Fault> {
    if !row.is_suspended() {
        return Ok(());
    }
    let waited = row.waited(state.now());
    row.flow.steps.suspensions.get_or_insert_default().waited = waited;
    count(state, row.project, -1)
}

/// Called for every delayed task that is about to be queued.
pub(super) fn resume(state: &mut State, id: TaskId, row: &mut TaskRow) -> Result<(), Fault> {
    leave(state, row)?;
    if let Some(wait) = row.flow.steps.wait.take() {
        let step = wait::refresh(state, row.run(id), &wait)?;
        assert_ne!(step.state, StepState::Open, "only an outcome resumes a task");
        row.in_line_since = state.now();
    }
    Ok(())
}

/// Called for every task that ends. Only a cancelled one still has a wait.
pub(super) fn ended(state: &mut State, id: TaskId, row: &mut TaskRow) -> Result<(), Fault> {
    // First, so that the end of the group finds no task to wake.
    journal::ended(state, id, row)?;
    let Some(wait) = row.flow.steps.wait.take() else { return Ok(()) };
    let step = wait::refresh(state, row.run(id), &wait)?;
    if (step.kind, step.state) == (StepKind::Tasks, StepState::Open) {
        awaited::cancel(state, row, &step.group)?;
    }
    Ok(())
}
