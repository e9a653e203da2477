//! Rejects the requests of an attempt that has ended or was superseded.
//!
//! The check is in the log, so it also stops a request that was authenticated a moment earlier.

use bessemer_model::work::TaskState;
use bessemer_model::{AttemptId, ProjectId, Rejection};

use crate::fault::Refusal;
use crate::state::State;
use crate::tables::task::TaskRow;

pub(crate) fn check(state: &State, project: &ProjectId, attempt: AttemptId) -> Result<(), Refusal> {
    let number = state.find_project(project)?.map(|project| project.row.number);
    match state.find_task(attempt.task)? {
        Some(row)
            if Some(row.project) == number
                && is_current(&row, attempt.number)
                && !is_revoked(&row) =>
        {
            Ok(())
        }
        Some(_) | None => Err(Rejection::AttemptEnded { task: attempt.task }.into()),
    }
}

/// The token of a batch also serves its other tasks.
fn is_revoked(row: &TaskRow) -> bool {
    row.flow.supersession.revoked.is_some() && !row.shares_call()
}

/// A cancelled attempt stays current until its runner reports that it has stopped.
pub(crate) fn is_current(row: &TaskRow, attempt: u32) -> bool {
    matches!(row.state, TaskState::Assigned | TaskState::Preparing | TaskState::Running)
        && row.attempt() == attempt
}
