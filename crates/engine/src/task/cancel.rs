//! Cancel: a task that waits ends now; one that a runner has is stopped there. Source: ironworker-v2.md 4.4.

use bessemer_model::work::{End, Ran, TaskState, Took};
use bessemer_model::{Effect, Outcome, ProjectId, Rejection, TaskId};

use bessemer_seam::mutants::{self, Mutant};

use crate::code::delete::forget;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::task::family;
use crate::task::life::finish;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, task)?;
    change(state, task, row)?;
    Ok(tell())
}

/// Applies `WorkCommand::CancelForDeletion`.
pub(crate) fn for_deletion(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, task)?;
    revoke(state, task, row, Revoked::Deleted)?;
    Ok(tell())
}

/// Cancels an unfinished task for good. A deletion prevails, because it must prevent the hooks.
pub(crate) fn revoke(
    state: &mut State,
    task: TaskId,
    mut row: TaskRow,
    why: Revoked,
) -> Result<(), Fault> {
    family::leave(state, task, &row);
    if row.flow.supersession.revoked != Some(Revoked::Deleted) {
        row.flow.supersession.revoked = Some(why);
    }
    change(state, task, row)
}

fn check(state: &State, project: &ProjectId, task: TaskId) -> Result<TaskRow, Refusal> {
    let row = state.task(&state.project(project)?, task)?;
    match row.state {
        TaskState::Ended(_) if mutants::on(Mutant::CancelChangesEnd) => Ok(row),
        TaskState::Ended(_) => Err(Rejection::TaskEnded { task }.into()),
        _ => Ok(row),
    }
}

pub(crate) fn change(state: &mut State, task: TaskId, mut row: TaskRow) -> Result<(), Fault> {
    if let TaskState::Delayed { .. } | TaskState::Waiting = row.state {
        return end_queued(state, task, row, "");
    }
    if let TaskState::Ended(_) = row.state {
        // Only by a planted bug.
        row.state = TaskState::Ended(End::Cancelled);
    }
    row.cancelled = true;
    if let Some(holder) = row.holder() {
        state.effects.add(Effect::RunnerChanged { runner: holder.runner.clone(), task });
    }
    state.save_task(task, row);
    Ok(())
}

/// Cancels a task that is delayed or waiting.
pub(super) fn end_queued(
    state: &mut State,
    task: TaskId,
    row: TaskRow,
    message: &str,
) -> Result<(), Fault> {
    let mut code = state.code_of(&row)?;
    finish(state, &mut code, task, row, ran(message))?;
    state.save_code(&code)?;
    forget(state, &code)?;
    Ok(())
}

/// The end of a cancelled task that no runner reports.
pub(super) fn ran(message: &str) -> Ran {
    Ran {
        end: End::Cancelled,
        message: message.into(),
        took: Took::default(),
        result: None,
        retry: None,
        cause: None,
    }
}

fn tell() -> Outcome {
    Outcome::Done
}
