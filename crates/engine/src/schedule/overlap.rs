//! Slots make tasks, and wait or give way where the task of an earlier one has not ended.
//!
//! Invariants: where tasks may not overlap, `running` is the only one of the schedule without an end; a task
//! that is run again by itself has none.

use bessemer_model::limits::SCHEDULE_QUEUED_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::{End, NewTask, Overlap, TaskState};
use bessemer_model::{ClusterVersion, Millis, Rejection, ScheduleId, TaskId};
use bessemer_seam::mutants::{self, Mutant};

use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::queue::forward::separate;
use crate::reference::link;
use crate::schedule::next::end;
use crate::state::State;
use crate::stats::tasks::runs_missed;
use crate::tables::schedule::ScheduleRow;
use crate::tables::task::TaskRow;
use crate::task::create::{Made, Origin, create};
use crate::task::{cancel, submit};

/// A task of a schedule ended in the entry that is applied.
#[derive(Clone, Copy, Debug)]
pub struct EndedRun {
    schedule: ScheduleId,
    task: TaskId,
    /// What runs in its place.
    again: Option<TaskId>,
    is_complete: bool,
}

/// A slot that is not left out comes. The caller saves the row.
pub(crate) fn begin(
    state: &mut State,
    id: ScheduleId,
    row: &mut ScheduleRow,
    slot: Millis,
) -> Result<(), Fault> {
    let before = row.running.filter(|_| !mutants::on(Mutant::OverlapSeenTooLate));
    let Some(before) = before else { return make(state, id, row, slot) };
    match row.asked.overlap {
        Overlap::Queue if row.queued.len() < SCHEDULE_QUEUED_MAX => row.queued.push(slot),
        Overlap::Replace => {
            let replaced = row.queued.len() as u64;
            skip(state, row, replaced);
            row.queued = vec![slot];
            match state.find_task(before)? {
                // It ended in this entry, or the schedule would know.
                Some(TaskRow { state: TaskState::Ended(_), .. }) | None => {}
                Some(mut task) => {
                    task.replaced |= !task.cancelled && state.is_at_least(ClusterVersion::V2);
                    cancel::change(state, before, task)?;
                }
            }
        }
        Overlap::Allow | Overlap::Skip | Overlap::Queue => {
            skip(state, row, 1);
            row.message = "The task before has not ended".into();
        }
    }
    Ok(())
}

fn skip(state: &State, row: &mut ScheduleRow, count: u64) {
    row.skipped += count;
    if count > 0 && state.is_at_least(ClusterVersion::V4) {
        row.recent.skipped.count += count;
        row.recent.skipped.last_at = state.now();
    }
}

fn make(
    state: &mut State,
    id: ScheduleId,
    row: &mut ScheduleRow,
    slot: Millis,
) -> Result<(), Fault> {
    let task = row.asked.task.clone();
    let made = separate(create_run(state, id, row.project, task, Some(slot)))?;
    row.running = None;
    row.message = "".into();
    match &made {
        Ok((_, Made::Merged)) => {
            row.skipped += 1;
            row.message = "A task with the same unique or once value exists".into();
        }
        Ok((task, Made::New | Made::Replaced)) => {
            row.runs += 1;
            row.running = Some(*task).filter(|_| row.asked.overlap != Overlap::Allow);
        }
        Err(why) => {
            row.errors += 1;
            row.message = match why {
                Rejection::CodeMissing { code } => format!("There is no code {code}"),
                why if state.is_at_least(ClusterVersion::V4) => stored_text_v4(why),
                why => stored_text(why),
            }
            .into();
        }
    }
    runs_missed(state, row, u64::from(made.is_err()))
}

/// Creates the task of a run. `slot` is `None` for a run on request.
pub(super) fn create_run(
    state: &mut State,
    schedule: ScheduleId,
    project: u64,
    task: NewTask,
    slot: Option<Millis>,
) -> Result<(TaskId, Made), Refusal> {
    submit::check_room(state, project, 1, task.payload.len() as u64)?;
    unknown::check_template(state, project, &task)?;
    link::check(state, project, &task.options.reference)?;
    let origin = Origin { schedule: Some(schedule), slot, ..Origin::default() };
    Ok(create(state, project, task, origin)?)
}

/// A rejection of `check_room` as a schedule's row stores it. Replicas of every release must write
/// the same bytes, so this wording is frozen and does not follow `Display`.
pub fn stored_text(why: &Rejection) -> String {
    let (what, limit) = match why {
        Rejection::OverQuota { what: Quotum::Tasks, limit } => ("tasks without an end", limit),
        Rejection::OverQuota { what: Quotum::PayloadBytes, limit } => {
            ("bytes that tasks without an end are given", limit)
        }
        other => return other.code().to_owned(),
    };
    format!("The limit of {limit} {what} is reached; remove some or ask the operator to raise it")
}

/// As `stored_text`, from cluster version 4.
pub fn stored_text_v4(why: &Rejection) -> String {
    let limit = match why {
        Rejection::OverQuota { what: Quotum::Tasks, limit } => limit.to_string(),
        Rejection::OverQuota { what: Quotum::PayloadBytes, limit } => {
            format!("{} GiB for the payloads of", limit >> 30)
        }
        other => return other.code().to_owned(),
    };
    format!("The fixed limit of {limit} unfinished tasks is reached. Wait, or cancel some tasks")
}

/// Notes that a task has ended, for `follow`.
pub(crate) fn note(state: &mut State, task: TaskId, row: &TaskRow) {
    if let Some(schedule) = row.schedule {
        let is_complete = row.state == TaskState::Ended(End::Complete);
        state.ended_runs.push(EndedRun { schedule, task, again: row.again, is_complete });
    }
}

/// At the end of each entry: what waited for tasks that ended in it begins.
pub(crate) fn follow(state: &mut State) -> Result<(), Fault> {
    // A run can end as it is created, or end others. Each one takes a slot from a bounded queue.
    while !state.ended_runs.is_empty() {
        follow_ended(state)?;
    }
    Ok(())
}

fn follow_ended(state: &mut State) -> Result<(), Fault> {
    for EndedRun { schedule: id, task, again, is_complete } in std::mem::take(&mut state.ended_runs)
    {
        let Some(mut row) = state.find_schedule(id)? else { continue };
        let is_awaited = row.running == Some(task);
        let is_success = is_complete && again.is_none() && state.is_at_least(ClusterVersion::V4);
        if !(is_awaited || is_success) || state.has_ended(row.project)? {
            continue;
        }
        if is_success {
            row.recent.last_success = Some((state.now(), task));
        }
        if !is_awaited {
            state.save_schedule(id, &row)?;
            continue;
        }
        if again.is_none() {
            row.recent.skipped = Default::default();
        }
        let waited = !row.queued.is_empty();
        row.running = again;
        while row.running.is_none() && !row.queued.is_empty() {
            let slot = row.queued.remove(0);
            make(state, id, &mut row, slot)?;
        }
        if waited && row.has_ended() {
            end(state, id, &row)?;
        }
        state.save_schedule(id, &row)?;
    }
    Ok(())
}
