//! Finds and cancels the descendants of a superseded job, in bounded steps. Needs cluster version 6.
//!
//! Invariants: a descendant is listed exactly while it is unfinished and not revoked; a revoked task
//! starts nothing, and whatever another one starts has a higher id, so one pass finds all of them.

use bessemer_model::{ClusterVersion, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::schedule::overlap;
use crate::state::State;
use crate::tables::supersede::{Revoked, family_key, family_prefix};
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::{end_of, number_at};
use crate::task::cancel;
use crate::task_group::{self, callback};

/// Tasks that one step cancels, and the time before each step.
const TASKS_PER_STEP: usize = 100;
const PAUSE: Millis = Millis(10);

/// The family of the tasks that this one starts.
pub(crate) fn passed_on(id: TaskId, row: &TaskRow) -> Option<TaskId> {
    let own = row.flow.supersession;
    own.number.map(|_| row.original.unwrap_or(id)).or(own.family)
}

/// `passed_on` of the task `starter`, if that is still kept. What a batch starts belongs to no
/// family, because it may serve any of the batch's tasks.
pub(crate) fn of_starter(state: &State, starter: Option<TaskId>) -> Result<Option<TaskId>, Fault> {
    let Some(id) = starter.filter(|_| state.is_at_least(ClusterVersion::V6)) else {
        return Ok(None);
    };
    Ok(state.find_task(id)?.filter(|row| !row.shares_call()).and_then(|row| passed_on(id, &row)))
}

/// Its entry in the index, if it has not ended.
pub(crate) fn key_of(id: TaskId, row: &TaskRow) -> Option<Vec<u8>> {
    let own = row.flow.supersession;
    own.family.filter(|_| own.revoked.is_none()).map(|family| family_key(family, id))
}

pub(super) fn join(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(key) = key_of(id, row) {
        state.rows.put(Table::Index, key, Vec::new());
    }
}

pub(crate) fn leave(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(key) = key_of(id, row) {
        state.rows.delete(Table::Index, key);
    }
}

/// Starts to cancel the descendants of a job.
pub(super) fn cancel(state: &mut State, family: TaskId) -> Result<(), Fault> {
    schedule(state, family, &family_prefix(family))
}

/// Sets the timer for the next step, unless no task is listed from the key `from` on.
fn schedule(state: &mut State, family: TaskId, from: &[u8]) -> Result<(), Fault> {
    let end = end_of(&family_prefix(family));
    if let Some((first, _)) = state.rows.list(Table::Index, from, &end, 1)?.pop() {
        // After the entry's target, so that a large family never holds log time back.
        let due = state.target.max(state.now()).after(PAUSE);
        state.insert_timer(&Timer::Family { due, family }, first);
    }
    Ok(())
}

/// Settles `Timer::Family`. Returns what it took of `budget`.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    family: TaskId,
    budget: usize,
) -> Result<usize, Fault> {
    let prefix = family_prefix(family);
    let mut from = state.rows.get(Table::Index, &timer.key())?.unwrap_or_else(|| prefix.clone());
    state.remove_timer(timer);
    let listed = state.rows.list(Table::Index, &from, &end_of(&prefix), budget.min(TASKS_PER_STEP))?;
    for (key, _) in &listed {
        let id = TaskId(number_at(key, prefix.len())?);
        let missing = || Fault::corrupt("a descendant is missing", key);
        let row = state.find_task(id)?.ok_or_else(missing)?;
        // The sweep of a deleted project removes the rest.
        if state.has_ended(row.project)? {
            return Ok(1);
        }
        // A pending retry ends with the task that submitted it.
        if row.ended_at.is_none() {
            task_group::revoke_with(state, &row)?;
            cancel::revoke(state, id, row, Revoked::Superseded)?;
        }
        from.clone_from(key);
    }
    // Later timers and commands of this entry must see the consequences.
    callback::create_due(state)?;
    overlap::follow(state)?;
    schedule(state, family, &from)?;
    Ok(listed.len().max(1))
}
