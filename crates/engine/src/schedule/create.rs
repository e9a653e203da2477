//! Create schedules, all or none. Source: ironworker-v2.md section 5.

use bessemer_model::limits::{CRON_BYTES_MAX, SCHEDULES_COUNT_MAX, TIME_ZONE_BYTES_MAX};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::work::{Bounds, NewSchedule, Timetable};
use bessemer_model::{Millis, ProjectId, Rejection, ScheduleId, WorkOutcome};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::bounds;
use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::queue::check_length;
use crate::schedule::name;
use crate::state::{OpenProject, State};
use crate::tables::schedule::{self, ScheduleRow};
use crate::tables::timer::Timer;
use crate::task::submit::{check_task, check_way_in};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    schedules: Vec<NewSchedule>,
) -> Result<WorkOutcome, Refusal> {
    let project = check(state, project, &schedules)?;
    let ids = change(state, project, schedules)?;
    Ok(tell(ids))
}

/// Gives the project's number.
fn check(state: &State, project: &ProjectId, schedules: &[NewSchedule]) -> Result<u64, Refusal> {
    let project = state.project(project)?;
    let (count, count_max) = (schedules.len() as u64, SCHEDULES_COUNT_MAX as u64);
    if !(1..=count_max).contains(&count) {
        let what = Counted::Schedules;
        return Err(Rejection::CountOutOfRange { what, count, count_max }.into());
    }
    schedules.iter().try_for_each(|schedule| check_asked(state, &project, schedule))?;
    name::check(state, project.row.number, schedules.iter().map(|one| &*one.name), None)?;
    let limit = state.quota(&project).schedules_max;
    if state.work_usage(project.row.number)?.schedules + count > limit {
        return Err(Rejection::OverQuota { what: Quotum::Schedules, limit }.into());
    }
    Ok(project.row.number)
}

pub(crate) fn check_asked(
    state: &State,
    project: &OpenProject,
    asked: &NewSchedule,
) -> Result<(), Refusal> {
    // The payload is part of the schedule's row, which every run rewrites and every list reads.
    Bounds::V3.check_payload(&asked.task.payload)?;
    check_task(state, &asked.task, &state.quota(project))?;
    check_way_in(state, &asked.task, asked.timetable.way_in())?;
    check_timetable(state, &asked.timetable)?;
    restriction::check_tasks(state, project.row.number, [&asked.task])?;
    unknown::check_template(state, project.row.number, &asked.task)
}

fn check_timetable(state: &State, timetable: &Timetable) -> Result<(), Rejection> {
    match timetable {
        Timetable::Once => Ok(()),
        Timetable::Every(_) => bounds(state).check_interval(timetable),
        // Whoever proposes it has read it.
        Timetable::Cron { expression, time_zone } => {
            check_length(Named::Cron, expression, CRON_BYTES_MAX)?;
            check_length(Named::TimeZone, time_zone, TIME_ZONE_BYTES_MAX)
        }
    }
}

fn change(
    state: &mut State,
    project: u64,
    schedules: Vec<NewSchedule>,
) -> Result<Vec<ScheduleId>, Fault> {
    let mut ids = Vec::with_capacity(schedules.len());
    let mut usage = state.work_usage(project)?;
    for asked in schedules {
        let id = ScheduleId(state.next_number()?);
        let row = ScheduleRow {
            project,
            asked,
            created_at: state.now(),
            next: None,
            planned: Vec::new(),
            planned_to: Millis::ZERO,
            last: None,
            runs: 0,
            errors: 0,
            skipped: 0,
            caught_up: 0,
            running: None,
            queued: Vec::new(),
            over: false,
            cancelled: false,
            message: "".into(),
            paused: false,
            missed: Default::default(),
            recent: Default::default(),
        };
        state.rows.insert(Table::Row, schedule::listed_key(project, id), Vec::new());
        name::take(state, id, &row);
        wait_for(state, id, row)?;
        usage.schedules += 1;
        ids.push(id);
    }
    state.save_work_usage(project, usage);
    Ok(ids)
}

/// Waits for the slot at which a schedule is to start.
pub(crate) fn wait_for(
    state: &mut State,
    id: ScheduleId,
    mut row: ScheduleRow,
) -> Result<(), Fault> {
    let start = row.asked.start;
    // Log time has passed the present moment: the first slot is the next one.
    let cut = if mutants::on(Mutant::SlotCutToSeconds) { start.0 % 1_000 } else { 0 };
    let next = Millis(start.0 - cut).max(state.now().after(Millis(1)));
    (row.next, row.planned_to) = (Some(next), next);
    if row.is_cron() {
        row.planned = vec![next];
    }
    state.insert_timer(&Timer::Slot { due: next, schedule: id }, Vec::new());
    state.save_schedule(id, &row)
}

fn tell(ids: Vec<ScheduleId>) -> WorkOutcome {
    WorkOutcome::Scheduled { ids }
}
