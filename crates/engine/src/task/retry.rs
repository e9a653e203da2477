//! Retry: runs an ended task once more, as a new one. Source: ironworker-v2.md 4.4.

use bessemer_model::limits::DELAY_MAX;
use bessemer_model::rejection::Timed;
use bessemer_model::work::TaskState;
use bessemer_model::{Millis, ProjectId, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, submitted};
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::queue::check_time;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::task::life::{Fresh, begin, like};
use crate::task::submit::check_room;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
) -> Result<WorkOutcome, Refusal> {
    let (code, row) = check(state, project, task, delay)?;
    let again = change(state, code, task, row, delay)?;
    Ok(submitted(vec![again]))
}

fn check(
    state: &State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
) -> Result<(OpenCode, TaskRow), Refusal> {
    let project = state.project(project)?;
    let row = state.task(&project, task)?;
    check_time(Timed::Delay, delay, Millis::ZERO, DELAY_MAX)?;
    let code = state.code(&project, row.code)?;
    check_room(state, row.project, 1, u64::from(row.payload_bytes))?;
    Ok((code, row))
}

fn change(
    state: &mut State,
    mut code: OpenCode,
    task: TaskId,
    mut row: TaskRow,
    delay: Millis,
) -> Result<TaskId, Fault> {
    // Its own revision may be forgotten by now.
    let settings = newest(state, &code)?.settings;
    let (revision, retries) = (code.row.revision, settings.retries);
    let new = Fresh { delay, revision, retries, ..like(state, task, &row)? };
    let again = begin(state, &mut code, new)?;
    state.save_code(&code)?;
    if let TaskState::Ended(_) = row.state {
        row.again = Some(again);
        state.save_task(task, &row);
    }
    Ok(again)
}
