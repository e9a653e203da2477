//! Cancels a task that has not started in time.
//!
//! Invariants: an unfinished task with `expires_at` has a timer or is overdue; an overdue task that
//! never started is not assigned again; expiry never stops a task that a runner holds.

use bessemer_model::limits::TASK_DELAY_MAX;
use bessemer_model::units::TimeSpan;
use bessemer_model::work::{End, NewTask, TaskState};
use bessemer_model::{Rejection, TaskId};

use crate::fault::Fault;
use crate::schedule::overlap;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::task::cancel;
use crate::task_group::callback;

/// Stored in the task's row, so it can change only with the cluster version.
pub(super) const MESSAGE: &str = "Expired: the task did not start in time";

pub(super) fn check(task: &NewTask) -> Result<(), Rejection> {
    match task.options.expires {
        Some(given) if given <= task.delay || given > task.delay.after(TASK_DELAY_MAX) => {
            let [given, delay, max] = [given, task.delay, TASK_DELAY_MAX].map(TimeSpan);
            Err(Rejection::setting(format!(
                "The task expires after {given}. That counts from the submit, so it must exceed \
                 the delay of {delay}, by at most {max}"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// The timer that an unfinished task has.
pub(crate) fn timer(task: TaskId, row: &TaskRow) -> Option<Timer> {
    row.flow.expires_at.filter(|_| !row.flow.is_overdue).map(|due| Timer::TaskExpiry { due, task })
}

pub(crate) fn arm(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(timer) = timer(id, row) {
        state.insert_timer(&timer, Vec::new());
    }
}

pub(crate) fn disarm(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(timer) = timer(id, row) {
        state.remove_timer(&timer);
    }
}

/// Whether the task must end instead of waiting for a runner.
pub(super) fn applies(row: &TaskRow) -> bool {
    let unstarted = row.attempts.iter().filter(|attempt| attempt.started_at.is_none()).count();
    // An attempt whose arguments did not fit has not called the function.
    let has_started = row.attempt() - unstarted as u32 > row.flow.outcome.unfit_attempts;
    row.flow.is_overdue && !row.cancelled && !has_started
}

pub(crate) fn has_expired(row: &TaskRow) -> bool {
    row.state == TaskState::Ended(End::Cancelled) && applies(row)
}

pub(crate) fn come_due(state: &mut State, timer: &Timer, id: TaskId) -> Result<(), Fault> {
    state.remove_timer(timer);
    let missing = || Fault::corrupt("an expiring task is missing", timer.key());
    let mut row = state.find_task(id)?.ok_or_else(missing)?;
    row.flow.is_overdue = true;
    let is_queued = matches!(row.state, TaskState::Delayed { .. } | TaskState::Waiting);
    if !is_queued || !applies(&row) || state.has_ended(row.project)? {
        state.save_task(id, row);
        return Ok(());
    }
    cancel::end_queued(state, id, row, MESSAGE)?;
    // Later timers and commands of this entry must see the consequences.
    callback::create_due(state)?;
    overlap::follow(state)
}
