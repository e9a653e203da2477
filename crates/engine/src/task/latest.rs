//! Keeps a late row of an outbox from overwriting newer arguments. Needs cluster version 7.
//!
//! Table `Row`: `*l` project number, function's name, unique value → the task that last got
//! arguments with `replace`, and when those were written.
//! Invariant: such a row goes with its task, so the quotas of tasks bound these rows too.

use bessemer_model::work::NewTask;
use bessemer_model::{ClusterVersion, CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::OpenCode;
use crate::code::aliases;
use crate::codec::bytes::Writer;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::prefixes::row;
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at, number_key};
use crate::task::input;

/// A writer whose clock is further ahead could keep all other rows from taking effect.
const AHEAD_MAX: Millis = Millis::from_secs(300);

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::LATEST_ARGUMENTS, project)
}

fn key(project: u64, code: &CodeName, value: &str) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.text(code.as_str());
    writer.raw(value.as_bytes());
    bytes_key(row::LATEST_ARGUMENTS, project, &writer.finish())
}

/// The arguments of a direct submit, which has no `written_at_us`, count as written now.
pub(super) fn record(
    state: &mut State,
    code: &OpenCode,
    value: &str,
    task: TaskId,
    written_at_us: Option<u64>,
) {
    if state.is_at_least(ClusterVersion::V7) {
        let [now_us, max_us] =
            [state.now(), state.now().after(AHEAD_MAX)].map(|at| at.0.saturating_mul(1_000));
        let numbers = [task.0, written_at_us.unwrap_or(now_us).min(max_us)].map(u64::to_be_bytes);
        state.rows.put(Table::Row, key(code.row.project, &code.row.name, value), numbers.concat());
    }
}

/// If arguments for the task's value were written after its row, it takes those, and the time at
/// which they were written is returned.
pub(super) fn take_newer(
    state: &State,
    project: u64,
    task: &mut NewTask,
    written_at_us: u64,
) -> Result<Option<u64>, Fault> {
    let Some(unique) = task.options.unique.as_ref().filter(|it| it.replace) else {
        return Ok(None);
    };
    let mut newest = None;
    for name in aliases::names(state, project, &task.code)? {
        if let Some(found) = state.rows.get(Table::Row, &key(project, &name, &unique.value))? {
            newest = newest.max(Some((number_at(&found, 8)?, TaskId(number_at(&found, 0)?))));
        }
    }
    let Some((at_us, id)) = newest.filter(|it| it.0 > written_at_us) else { return Ok(None) };
    let missing = || Fault::corrupt("the latest arguments have no task", id.0.to_be_bytes());
    let row = state.find_task(id)?.ok_or_else(missing)?;
    task.payload = input::read(&state.rows, id, &row)?.ok_or_else(missing)?.payload;
    // These describe the arguments. The SDKs record their encoding in the trace's state.
    (task.trace, task.options.cost, task.options.is_checked) =
        (row.trace, row.flow.cost, row.flow.is_checked);
    Ok(Some(at_us))
}

/// Called for a task that is deleted.
pub(super) fn forget(state: &mut State, id: TaskId, row: &TaskRow) -> Result<(), Fault> {
    if row.flow.unique.is_empty() || !state.is_at_least(ClusterVersion::V7) {
        return Ok(());
    }
    let key = key(row.project, &row.code_name, &row.flow.unique);
    if state.rows.get(Table::Row, &key)?.is_some_and(|found| found.starts_with(&id.0.to_be_bytes()))
    {
        state.rows.delete(Table::Row, key);
    }
    Ok(())
}
