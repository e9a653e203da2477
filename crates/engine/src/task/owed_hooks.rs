//! Creates the hooks of jobs that were cancelled before their function was registered, once it is.
//! Needs cluster version 7.
//!
//! Table `Row`: `*h` project number, id of the function's name, task.
//! Invariants: such a row goes with its task, so the history's quotas bound these rows too; it is
//! deleted in the entry that creates the hooks, so that happens once.

use bessemer_model::{ClusterVersion, CodeId, CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::OpenCode;
use crate::code::lookup::function_id;
use crate::code::put::newest;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::code::Registration;
use crate::tables::prefixes::row;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::{bytes_key, end_of, number_at, number_key};
use crate::task::{abort, cancel, chain};

/// The tasks of one step, the payload bytes after which it ends, and the time before each step.
const TASKS_PER_STEP: usize = 100;
const BYTES_PER_STEP: u64 = 4 << 20;
const PAUSE: Millis = Millis(10);

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::OWED_HOOKS, project)
}

fn of_function(project: u64, name: &CodeName) -> Vec<u8> {
    bytes_key(row::OWED_HOOKS, project, &function_id(name))
}

fn key(id: TaskId, row: &TaskRow) -> Vec<u8> {
    [&of_function(row.project, &row.code_name)[..], &id.0.to_be_bytes()].concat()
}

/// Called for every task that ends.
pub(super) fn record(state: &mut State, code: &OpenCode, id: TaskId, row: &TaskRow) {
    if code.row.registration == Registration::Unknown
        && row.flow.supersession.revoked != Some(Revoked::Deleted)
        && state.is_at_least(ClusterVersion::V7)
    {
        state.rows.put(Table::Row, key(id, row), Vec::new());
    }
}

/// Called for a task that is deleted.
pub(super) fn forget(state: &mut State, id: TaskId, row: &TaskRow) {
    if row.flow.unregistered.is_some() && state.is_at_least(ClusterVersion::V7) {
        state.rows.delete(Table::Row, key(id, row));
    }
}

/// Called when a function is registered for the first time.
pub(crate) fn start(state: &mut State, code: &OpenCode) -> Result<(), Fault> {
    schedule(state, code, &of_function(code.row.project, &code.row.name))
}

/// Sets the timer if a task is listed at the key `from` or later.
fn schedule(state: &mut State, code: &OpenCode, from: &[u8]) -> Result<(), Fault> {
    let end = end_of(&of_function(code.row.project, &code.row.name));
    if let Some((next, _)) = state.rows.list(Table::Row, from, &end, 1)?.pop() {
        let due = state.target.max(state.now()).after(PAUSE);
        state.insert_timer(&Timer::OwedHooks { due, code: code.id }, next);
    }
    Ok(())
}

/// Settles `Timer::OwedHooks`. Returns what it took of `budget`.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    code: CodeId,
    budget: usize,
) -> Result<usize, Fault> {
    let from = state.rows.get(Table::Index, &timer.key())?.unwrap_or_default();
    state.remove_timer(timer);
    let Some(code) = state.find_code(code)?.filter(|code| !code.row.deleted) else { return Ok(1) };
    if state.has_ended(code.row.project)? {
        return Ok(1);
    }
    let (prefix, revision) = (of_function(code.row.project, &code.row.name), newest(state, &code)?);
    let listed =
        state.rows.list(Table::Row, &from, &end_of(&prefix), budget.min(TASKS_PER_STEP))?;
    let (mut count, mut bytes) = (0, 0);
    for (key, _) in listed {
        let id = TaskId(number_at(&key, prefix.len())?);
        let missing = || Fault::corrupt("a task that is owed its hooks is missing", &key);
        let mut row = state.find_task(id)?.ok_or_else(missing)?;
        let mut ran = cancel::ran(&row.message);
        let reason = abort::reason(&row, &ran);
        chain::hand_over_as(state, &revision, (id, &mut row), &mut ran)?;
        row.message = ran.message;
        if let Some(reason) = reason {
            abort::submit(state, &revision, (id, &mut row), reason)?;
        }
        (count, bytes) = (count + 1, bytes + u64::from(row.payload_bytes));
        state.save_task(id, row);
        state.rows.delete(Table::Row, key);
        if bytes >= BYTES_PER_STEP {
            break;
        }
    }
    schedule(state, &code, &from)?;
    Ok(count.max(1))
}
