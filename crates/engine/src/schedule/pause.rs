//! Pause or resume a schedule.
//!
//! Not here: skipping a run that comes due during the pause (`fire.rs`).
//! Invariants: a paused schedule creates no task; its timers keep running, so it resumes in its old
//! rhythm, and nothing is made up for.

use bessemer_model::work::Timetable;
use bessemer_model::{Outcome, ProjectId, Rejection, ScheduleId};

use crate::fault::{Fault, Refusal};
use crate::schedule::cancel;
use crate::schedule::create::wait_for;
use crate::schedule::next::{end, go_on};
use crate::state::State;
use crate::tables::schedule::ScheduleRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
    paused: bool,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, schedule)?;
    if paused { pause(state, schedule, row) } else { resume(state, schedule, row) }?;
    Ok(Outcome::Done)
}

fn check(state: &State, project: &ProjectId, schedule: ScheduleId) -> Result<ScheduleRow, Refusal> {
    let row = cancel::check(state, project, schedule)?;
    if row.has_ended() {
        let why = "The schedule has ended; create another one".into();
        return Err(Rejection::TimetableInvalid { why }.into());
    }
    Ok(row)
}

/// Runs that wait for the previous task are dropped: they would start during the pause.
fn pause(state: &mut State, id: ScheduleId, mut row: ScheduleRow) -> Result<(), Fault> {
    row.paused = true;
    row.skipped += row.queued.len() as u64;
    row.queued.clear();
    if row.has_ended() {
        end(state, id, &row)?;
    }
    state.save_schedule(id, &row)
}

fn resume(state: &mut State, id: ScheduleId, mut row: ScheduleRow) -> Result<(), Fault> {
    let is_held = row.paused && row.asked.timetable == Timetable::Once && row.next.is_none();
    row.paused = false;
    let now = state.now();
    match (is_held, row.asked.end.is_some_and(|end| end <= now)) {
        (false, _) => state.save_schedule(id, &row),
        (true, false) => wait_for(state, id, row),
        (true, true) => go_on(state, id, row, now),
    }
}
