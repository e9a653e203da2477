//! Run a schedule now: an extra task that leaves its timetable and its run count unchanged.
//!
//! Invariant: where runs may not overlap, this task neither overlaps one nor is overlapped.

use bessemer_model::work::{NewTask, Overlap};
use bessemer_model::{Millis, ProjectId, Rejection, ScheduleId, WorkOutcome};

use crate::fault::Refusal;
use crate::schedule::{cancel, overlap};
use crate::state::State;
use crate::task::create::Made;
use crate::task::submit::tell;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedule: ScheduleId,
) -> Result<WorkOutcome, Refusal> {
    let mut row = cancel::check(state, project, schedule)?;
    if let Some(task) = row.running {
        return Err(Rejection::ScheduleBusy { schedule, task }.into());
    }
    let task = NewTask { delay: Millis::ZERO, ..row.asked.task.clone() };
    let (task, made) = overlap::create_run(state, schedule, row.project, task, None)?;
    if row.asked.overlap != Overlap::Allow && made != Made::Merged {
        row.running = Some(task);
        state.save_schedule(schedule, &row)?;
    }
    Ok(tell(vec![(task, made != Made::New)]))
}
