//! Unique tasks: deduplication and debounce per code package and value.
//!
//! Invariants: a value has at most two unfinished tasks, and its row names the newer one; that one
//! is delayed until the older one has ended; a task is never overwritten once it was assigned.

use bessemer_model::limits::{
    DEBOUNCE_DEFAULT_MIN, DEBOUNCE_DELAYS_DEFAULT, DELAY_MAX, TASK_DELAY_MAX, UNIQUE_BYTES_MAX,
};
use bessemer_model::units::TimeSpan;
use bessemer_model::work::{NewTask, TaskState, Unique};
use bessemer_model::{ClusterVersion, CodeName, Millis, Rejection, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::OpenCode;
use crate::code::{aliases, unknown};
use crate::fault::Fault;
use crate::reference::link;
use crate::schedule::overlap;
use crate::state::State;
use crate::stats::tasks as stats;
use crate::step::journal;
use crate::stream;
use crate::tables::number_at;
use crate::tables::supersede::Supersession;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::task::create::Made;
use crate::task::life::{self, Fresh};
use crate::task::{expiry, family, once};
use crate::task_group::members;

/// Checks the options of a submitted task, whose delay may be up to `limit`.
pub(crate) fn check(task: &NewTask, limit: Millis) -> Result<(), Rejection> {
    let Some(Unique { value, replace, delay_max }) = &task.options.unique else { return Ok(()) };
    let why = if value.is_empty() {
        "replace and delay_max_ms require a unique value".to_owned()
    } else if value.len() > UNIQUE_BYTES_MAX {
        format!("unique has {} bytes; the limit is {UNIQUE_BYTES_MAX}. Use a hash", value.len())
    } else if delay_max.is_some() && !replace {
        "delay_max_ms requires replace".to_owned()
    } else if delay_max.is_some_and(|max| !(task.delay..=limit).contains(&max)) {
        format!("The maximum delay must be between the task's delay and {}", TimeSpan(limit))
    } else {
        return Ok(());
    };
    Err(Rejection::setting(why))
}

/// Creates `new`, unless an unfinished task stands for it. The caller saves the code.
///
/// A task that `is_late` has the newest arguments already, so it overwrites no task. With `replace`,
/// it still follows one that has been assigned.
pub(crate) fn submit(
    state: &mut State,
    code: &mut OpenCode,
    mut new: Fresh,
    unique: Option<&Unique>,
    is_late: bool,
) -> Result<(TaskId, Made), Fault> {
    let Some(unique) = unique else { return Ok((life::begin(state, code, new)?, Made::New)) };
    new.flow.unique = unique.value.clone();
    if let Some(id) = newest(state, code, &unique.value)? {
        let row = find(state, id)?;
        let is_too_late = row.cancelled || (unique.replace && !row.attempts.is_empty());
        if !is_too_late {
            let mut usage = state.work_usage(row.project)?;
            usage.deduplicated += 1;
            state.save_work_usage(row.project, usage);
            if !unique.replace || is_late {
                return Ok((id, Made::Merged));
            }
            new.delay = bounded_delay(state.now(), &row, new.delay, unique.delay_max);
            link::supersede(state, (row.project, &row.flow.reference), Some(id))?;
            replace(state, code, id, row, new)?;
            return Ok((id, Made::Replaced));
        }
        assert!(row.flow.after.is_none(), "a successor has not been assigned");
        new.flow.after = Some(id);
    }
    Ok((life::begin(state, code, new)?, Made::New))
}

/// The newest unfinished task of a function's value.
pub(super) fn unfinished(
    state: &State,
    project: u64,
    name: &CodeName,
    value: &str,
) -> Result<Option<(TaskId, TaskRow)>, Fault> {
    let code = match state.named_code(project, name)? {
        None if state.is_at_least(ClusterVersion::V7) => unknown::find(state, project, name)?,
        code => code,
    };
    let Some(code) = code else { return Ok(None) };
    newest(state, &code, value)?.map(|id| Ok((id, find(state, id)?))).transpose()
}

/// Submits a unique task under the name of its function that has an unfinished task of its value.
pub(super) fn follow_alias(state: &State, project: u64, task: &mut NewTask) -> Result<(), Fault> {
    let unique = task.options.unique.as_ref().filter(|_| task.options.retry_of.is_none());
    let Some(Unique { value, .. }) = unique else { return Ok(()) };
    let names = aliases::names(state, project, &task.code)?;
    for name in names.iter().filter(|_| names.len() > 1) {
        if unfinished(state, project, name, value)?.is_some() {
            task.code = name.clone();
            break;
        }
    }
    Ok(())
}

fn newest(state: &State, code: &OpenCode, value: &str) -> Result<Option<TaskId>, Fault> {
    let found = state.rows.get(Table::Row, &task::unique_key(code.id, value))?;
    found.map(|bytes| number_at(&bytes, 0).map(TaskId)).transpose()
}

fn find(state: &State, id: TaskId) -> Result<TaskRow, Fault> {
    state.find_task(id)?.ok_or_else(|| Fault::corrupt("a unique task is missing", task::key(id)))
}

/// The bound only limits postponement: it never moves a start forward.
fn bounded_delay(now: Millis, row: &TaskRow, delay: Millis, max: Option<Millis>) -> Millis {
    let limit = if delay > DELAY_MAX { TASK_DELAY_MAX } else { DELAY_MAX };
    let default = Millis(delay.0 * DEBOUNCE_DELAYS_DEFAULT).clamp(DEBOUNCE_DEFAULT_MIN, limit);
    let latest = row.created_at.after(max.unwrap_or(default)).max(row.in_line_since);
    delay.min(Millis(latest.0.saturating_sub(now.0)))
}

/// Overwrites a task that was never assigned. It takes the new pool too, because the submitter was
/// authorized only for that one. A retry becomes a first try, so that the group members that it
/// adds are not taken for repeats.
fn replace(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    mut new: Fresh,
) -> Result<(), Fault> {
    stats::before_change(state, row.project)?;
    journal::leave(state, id, &row)?;
    stream::life::leave(state, id, &row)?;
    // The job that a group or a schedule was waiting for ends here.
    members::ended(state, id, &row, None)?;
    if row.schedule != new.schedule {
        overlap::note(state, id, &row);
    }
    // Earlier tries still point to it.
    new.flow.job = row.flow.job;
    family::leave(state, id, &row);
    // A job with a lower number must still lose.
    if row.flow.supersession.number.is_some() && new.flow.once.is_empty() {
        let family = family::passed_on(id, &row);
        new.flow.supersession = Supersession { family, ..row.flow.supersession };
    }
    new.flow.early_ids = std::mem::take(&mut row.flow.early_ids);
    code.row.apply_move(&mut row);
    // Otherwise frequent updates would keep it at the end of its queue.
    let keeps_place = row.state == TaskState::Waiting
        && new.delay == Millis::ZERO
        && (row.revision, row.priority, &row.pool) == (new.revision, new.priority, &new.pool)
        && row.flow.key_name() == new.flow.key_name();
    if keeps_place {
        let mut usage = state.work_usage(row.project)?;
        usage.payload_bytes -= u64::from(row.payload_bytes);
        usage.payload_bytes += new.payload.len() as u64;
        state.save_work_usage(row.project, usage);
        (row.payload_bytes, row.retries_left) = (new.payload.len() as u32, new.retries);
        (row.timeout, row.label, row.trace) = (new.timeout, new.label, new.trace);
        (row.retry, row.original) = (0, None);
        (row.header_bytes, row.context_bytes) = (new.header_bytes, new.context_bytes);
        (row.schedule, row.slot) = (new.schedule, new.slot);
        expiry::disarm(state, id, &row);
        once::forget(state, &row);
        row.flow = new.flow;
        once::remember(state, id, &row);
        family::join(state, id, &row);
        expiry::arm(state, id, &row);
        state.rows.put(Table::Body, task::payload_key(id), new.payload);
        state.save_task(id, row);
        return Ok(());
    }
    life::take_out(state, code, id, &mut row)?;
    let mut usage = state.work_usage(row.project)?;
    usage.tasks -= 1;
    usage.payload_bytes -= u64::from(row.payload_bytes);
    state.save_work_usage(row.project, usage);
    new.flow.after = row.flow.after;
    let created_at = row.created_at;
    life::delete_rows(state, id, row)?;
    life::begin_as(state, code, id, created_at, new).map(drop)
}

/// Makes `id` the newest task of the value of `row`, if that has one.
pub(super) fn claim(state: &mut State, id: TaskId, row: &TaskRow) {
    if !row.flow.unique.is_empty() {
        let key = task::unique_key(row.code, &row.flow.unique);
        state.rows.put(Table::Row, key, id.0.to_be_bytes().to_vec());
    }
}

/// Frees the value of a task that was taken out for good. Returns its successor, which may start
/// once its own delay is over. The caller saves the code.
pub(crate) fn release(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<Option<TaskId>, Fault> {
    if row.flow.unique.is_empty() {
        return Ok(None);
    }
    if let Some(predecessor) = row.flow.after.take() {
        claim(state, predecessor, row);
        return Ok(None);
    }
    let Some(next) = newest(state, code, &row.flow.unique)?.filter(|next| *next != id) else {
        state.rows.delete(Table::Row, task::unique_key(row.code, &row.flow.unique));
        return Ok(None);
    };
    let successor = find(state, next)?;
    assert_eq!(successor.flow.after, Some(id), "a value has at most two unfinished tasks");
    unblock(state, code, next, successor)?;
    Ok(Some(next))
}

/// Saves a task that no longer waits for the end of another. The caller saves the code.
pub(super) fn unblock(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    row.flow.after = None;
    if row.in_line_since > state.now() {
        state.insert_timer(&Timer::Task { due: row.in_line_since, task: id }, Vec::new());
    } else {
        row.in_line_since = state.now();
        life::end_delay(state, code, id, &mut row)?;
    }
    state.save_task(id, row);
    Ok(())
}
