//! Run a schedule now: an extra task that leaves its timetable and its run count unchanged.
//!
//! Invariant: where runs may not overlap, this task neither overlaps one nor is overlapped.

use bessemer_model::work::{CodeRef, NewTask, Overlap};
use bessemer_model::{Millis, ProjectId, Rejection, ScheduleId, TaskId, WorkOutcome};

use crate::apply::work::submitted;
use crate::fault::{Fault, Refusal};
use crate::schedule::cancel;
use crate::state::State;
use crate::tables::schedule::ScheduleRow;
use crate::task::submit;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
) -> Result<WorkOutcome, Refusal> {
    let row = check(state, project, schedule)?;
    let task = change(state, schedule, row)?;
    Ok(submitted(vec![task]))
}

fn check(state: &State, project: &ProjectId, schedule: ScheduleId) -> Result<ScheduleRow, Refusal> {
    let row = cancel::check(state, project, schedule)?;
    if let Some(task) = row.running {
        return Err(Rejection::ScheduleBusy { schedule, task }.into());
    }
    let task = &row.asked.task;
    state.code_meant(&state.project(project)?, &CodeRef::Name(task.code.clone()))?;
    submit::check_room(state, row.project, 1, task.payload.len() as u64)?;
    Ok(row)
}

fn change(state: &mut State, id: ScheduleId, mut row: ScheduleRow) -> Result<TaskId, Fault> {
    let task = NewTask { delay: Millis::ZERO, ..row.asked.task.clone() };
    let task = submit::make(state, row.project, task, Some(id), None)?.expect("the code was there");
    if row.asked.overlap != Overlap::Allow {
        row.running = Some(task);
        state.save_schedule(id, &row)?;
    }
    Ok(task)
}
