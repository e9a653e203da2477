//! Update a schedule: what it does from now on. What it has done stays counted.
//!
//! Invariant: the task that runs for it still counts as the one before (`overlap.rs`), unless tasks may overlap now.

use bessemer_model::work::{NewSchedule, Overlap, Timetable};
use bessemer_model::{Outcome, ProjectId, Rejection, ScheduleId};

use crate::fault::{Fault, Refusal};
use crate::schedule::create::{check_asked, wait_for};
use crate::schedule::next::go_on;
use crate::schedule::{cancel, name, next};
use crate::state::State;
use crate::tables::schedule::ScheduleRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
    asked: NewSchedule,
) -> Result<Outcome, Refusal> {
    let row = check(state, project, schedule, &asked)?;
    change(state, schedule, row, asked)?;
    Ok(tell())
}

fn check(
    state: &State,
    project: &ProjectId,
    schedule: ScheduleId,
    asked: &NewSchedule,
) -> Result<ScheduleRow, Refusal> {
    let row = cancel::check(state, project, schedule)?;
    check_asked(state, &state.project(project)?, asked)?;
    let runs = row.runs + row.errors;
    let why = if row.has_ended() {
        "The schedule has ended; create another one".into()
    } else if asked.runs_max.is_some_and(|max| max <= runs) {
        format!("The schedule has already run {runs} times; raise its run limit, or cancel it")
    } else {
        name::check(state, row.project, [name_after(&row, asked)], Some(schedule))?;
        return Ok(row);
    };
    Err(Rejection::TimetableInvalid { why: why.into() }.into())
}

fn name_after<'a>(row: &'a ScheduleRow, asked: &'a NewSchedule) -> &'a str {
    if asked.name.is_empty() { &row.asked.name } else { &asked.name }
}

fn change(
    state: &mut State,
    schedule: ScheduleId,
    mut row: ScheduleRow,
    asked: NewSchedule,
) -> Result<(), Fault> {
    next::stop(state, schedule, &mut row);
    (row.over, row.message) = (false, "".into());
    name::release(state, schedule, &row)?;
    row.asked = NewSchedule { name: name_after(&row, &asked).into(), ..asked };
    name::take(state, schedule, &row);
    if row.asked.overlap == Overlap::Allow {
        (row.running, row.recent.skipped) = Default::default();
    }
    // One that has begun keeps its time, unless it is given another one.
    let begun = matches!(row.asked.timetable, Timetable::Every(_)) && row.last.is_some();
    if begun && row.asked.start <= state.now() {
        let now = state.now();
        return go_on(state, schedule, row, now);
    }
    wait_for(state, schedule, row)
}

fn tell() -> Outcome {
    Outcome::Done
}
