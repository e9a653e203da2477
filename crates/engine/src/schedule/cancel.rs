//! Cancel a schedule: it makes no more tasks, nor what waits for one; those that are there go on.

use bessemer_model::{Outcome, ProjectId, Rejection, ScheduleId};

use crate::fault::{Fault, Refusal};
use crate::schedule::fire::forget;
use crate::schedule::next::{end, stop};
use crate::state::State;
use crate::tables::schedule::ScheduleRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, schedule)?;
    change(state, schedule, row)?;
    Ok(tell())
}

/// Applies `WorkCommand::DeleteSchedule`. The timer that would have deleted it then finds nothing.
pub(crate) fn delete(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, schedule)?;
    change(state, schedule, row.clone())?;
    forget(state, schedule, &row)?;
    Ok(tell())
}

pub(crate) fn check(
    state: &State,
    project: &ProjectId,
    schedule: ScheduleId,
) -> Result<ScheduleRow, Refusal> {
    let number = state.project(project)?.row.number;
    match state.find_schedule(schedule)? {
        Some(row) if row.project == number => Ok(row),
        Some(_) | None => Err(Rejection::ScheduleMissing { schedule }.into()),
    }
}

fn change(state: &mut State, schedule: ScheduleId, mut row: ScheduleRow) -> Result<(), Fault> {
    if row.has_ended() {
        return Ok(());
    }
    stop(state, schedule, &mut row);
    (row.over, row.cancelled) = (true, true);
    end(state, schedule, &row)?;
    state.save_schedule(schedule, &row)
}

fn tell() -> Outcome {
    Outcome::Done
}
