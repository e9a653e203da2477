//! Gives waits their outcomes.
//!
//! A wait has no timer of its own: a suspended task is delayed until the deadline, and everything
//! else that could end the wait checks the deadline first.

use bessemer_model::work::step::{Step, StepKind, StepState, Wait};
use bessemer_model::{Millis, TaskId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::State;
use crate::tables::journal::{self, JournalRow};
use crate::task::suspension;

/// Ends an open wait whose deadline has come. Returns whether it did.
pub(crate) fn expire(step: &mut Step, now: Millis) -> bool {
    let is_due = step.state == StepState::Open && step.deadline.is_some_and(|at| at <= now);
    if is_due {
        let is_sleep = step.kind == StepKind::Sleep;
        step.state = if is_sleep { StepState::Done } else { StepState::TimedOut };
        step.ended_at = step.deadline;
    }
    is_due
}

pub(super) fn store(state: &mut State, journal: &JournalRow, index: u32, step: &Step) {
    let key = journal::step_key(journal.number, index);
    state.rows.put(Table::Body, key, journal::encode_step(step));
}

/// The step of a task's wait, with its timeout stored if that is due.
pub(crate) fn refresh(state: &mut State, run: TaskId, wait: &Wait) -> Result<Step, Fault> {
    let journal = journal::stored(&state.rows, run)?;
    let missing = || Fault::corrupt("a wait has no step", journal::key(run));
    let (index, mut step) = journal.named(&state.rows, &wait.name)?.ok_or_else(missing)?;
    if expire(&mut step, state.now()) {
        store(state, &journal, index, &step);
    }
    Ok(step)
}

/// Ends the wait for a group, unless it has its outcome.
pub(crate) fn group_ended(state: &mut State, row: &JournalRow, index: u32) -> Result<(), Fault> {
    let mut step = journal::step_at(&state.rows, row.number, index)?;
    if step.state != StepState::Open {
        return Ok(());
    }
    if !expire(&mut step, state.now()) {
        (step.state, step.ended_at) = (StepState::Done, Some(state.now()));
    }
    store(state, row, index, &step);
    row.current.map_or(Ok(()), |task| suspension::wake(state, task, &step.name))
}
