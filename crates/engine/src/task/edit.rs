//! Gives a job another payload in a manual retry. Needs cluster version 6.
//!
//! Invariant: the job keeps its journal, and the headers and attributes that follow its payload.

use bessemer_model::work::TaskState;
use bessemer_model::{Rejection, TaskId};
use bessemer_seam::kv::Table;

use crate::apply::work::bounds;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::stats::tasks as stats;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::task::life::{self, Fresh};
use crate::task::submit::check_room;

/// `unfinished` is the job's try that has not ended, if it has one.
pub(super) fn check(
    state: &State,
    row: &TaskRow,
    unfinished: Option<&(TaskId, TaskRow)>,
    payload: &[u8],
) -> Result<(), Refusal> {
    bounds(state).check_payload(payload)?;
    if row.source.is_some() || !row.messages.is_empty() {
        let why =
            "The payload of this task is a message of a queue. Post a corrected message instead";
        return Err(Rejection::setting(why).into());
    }
    if let Some((task, found)) = unfinished
        && !matches!(found.state, TaskState::Delayed { .. } | TaskState::Waiting)
    {
        return Err(Rejection::RunBusy { task: *task }.into());
    }
    check_room(state, row.project, 0, payload.len() as u64)
}

/// Replaces the payload of a try that is about to begin.
pub(super) fn replace_payload(new: &mut Fresh, mut payload: Vec<u8>) {
    let addendum = (new.header_bytes + new.context_bytes) as usize;
    payload.extend_from_slice(&new.payload[new.payload.len() - addendum..]);
    (new.payload, new.flow.is_checked) = (payload, false);
}

/// Gives a delayed or waiting task the payload of `new`. If it waits because its arguments did not
/// fit, it is queued at once. Returns its new row.
pub(super) fn overwrite(
    state: &mut State,
    id: TaskId,
    mut row: TaskRow,
    new: &Fresh,
) -> Result<TaskRow, Fault> {
    stats::before_change(state, row.project)?;
    let mut usage = state.work_usage(row.project)?;
    usage.payload_bytes -= u64::from(row.payload_bytes);
    usage.payload_bytes += new.payload.len() as u64;
    state.save_work_usage(row.project, usage);
    (row.payload_bytes, row.flow.is_edited) = (new.payload.len() as u32, true);
    (row.header_bytes, row.context_bytes) = (new.header_bytes, new.context_bytes);
    row.flow.is_checked = new.flow.is_checked;
    state.rows.put(Table::Body, task::payload_key(id), new.payload.clone());
    if let TaskState::Delayed { until } = row.state
        && row.flow.outcome.is_unfit
    {
        state.remove_timer(&Timer::Task { due: until, task: id });
        let mut code = state.code_of(&row)?;
        row.in_line_since = state.now();
        life::end_delay(state, &mut code, id, &mut row)?;
        state.save_code(&code)?;
    }
    state.save_task(id, row.clone());
    Ok(row)
}
