//! Progress: what a task says of itself while it runs. Source: ironworker-v2.md 4.4.

use bessemer_model::limits::TASK_MESSAGE_BYTES_MAX;
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::work::TaskState;
use bessemer_model::{Outcome, ProjectId, Rejection, TaskId};

use crate::apply::work::check_text;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::stream;
use crate::tables::task::TaskRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
    percent: u8,
    message: Box<str>,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, task, percent, &message)?;
    change(state, task, TaskRow { percent, message, ..row })?;
    Ok(tell())
}

fn check(
    state: &State,
    project: &ProjectId,
    task: TaskId,
    percent: u8,
    message: &str,
) -> Result<TaskRow, Refusal> {
    let row = state.task(&state.project(project)?, task)?;
    if percent > 100 {
        let (what, count) = (Counted::Percent, u64::from(percent));
        return Err(Rejection::CountOutOfRange { what, count, count_max: 100 }.into());
    }
    check_text(Named::TaskMessage, message.len(), TASK_MESSAGE_BYTES_MAX)?;
    match row.state {
        TaskState::Ended(_) => Err(Rejection::TaskEnded { task }.into()),
        _ => Ok(row),
    }
}

fn change(state: &mut State, task: TaskId, mut row: TaskRow) -> Result<(), Fault> {
    stream::progress::record(state, task, &mut row)?;
    state.save_task(task, row);
    Ok(())
}

fn tell() -> Outcome {
    Outcome::Done
}
