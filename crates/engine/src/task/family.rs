//! Finds and cancels the descendants of a superseded job, in bounded steps. Needs cluster version 6.
//!
//! Invariants: a descendant is listed exactly while it is unfinished and not revoked; a revoked task
//! starts nothing; the steps go on until none is listed.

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
    own.family.or(own.number.map(|_| row.original.unwrap_or(id)))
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

/// Whether a newer job has replaced the family's, as far as the history still shows.
pub(crate) fn is_superseded(state: &State, family: TaskId) -> Result<bool, Fault> {
    let own = state.find_task(family)?.map(|row| row.flow.supersession);
    Ok(own.is_some_and(|own| own.number.is_some() && !own.is_remembered))
}

/// Starts to cancel the descendants of a job. It may have none yet: the job itself can be the sender
/// of this request, which may submit further tasks.
pub(super) fn cancel(state: &mut State, family: TaskId) {
    schedule(state, family, family_prefix(family));
}

fn schedule(state: &mut State, family: TaskId, from: Vec<u8>) {
    // After the entry's target, so that a large family never holds log time back.
    let due = state.target.max(state.now()).after(PAUSE);
    state.insert_timer(&Timer::Family { due, family }, from);
}

/// Cancels a listed descendant, and the group that its family has started it in.
pub(super) fn revoke(state: &mut State, id: TaskId, row: TaskRow) -> Result<(), Fault> {
    let group = row.flow.group.as_ref().map(|link| link.id).zip(row.flow.supersession.family);
    cancel::revoke(state, id, row, Revoked::Superseded)?;
    group.map_or(Ok(()), |(group, family)| task_group::supersede(state, group, family))
}

/// Settles `Timer::Family`. Returns what it took of `budget`.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    family: TaskId,
    budget: usize,
) -> Result<usize, Fault> {
    let prefix = family_prefix(family);
    let (end, count) = (end_of(&prefix), budget.min(TASKS_PER_STEP));
    let from = state.rows.get(Table::Index, &timer.key())?.unwrap_or_else(|| prefix.clone());
    state.remove_timer(timer);
    let listed = state.rows.list(Table::Index, &from, &end, count)?;
    for (key, _) in &listed {
        let id = TaskId(number_at(key, prefix.len())?);
        let missing = || Fault::corrupt("a descendant is missing", key);
        let row = state.find_task(id)?.ok_or_else(missing)?;
        // The sweep of a deleted project removes the rest.
        if state.has_ended(row.project)? {
            return Ok(listed.len());
        }
        revoke(state, id, row)?;
    }
    // Later timers and commands of this entry must see the consequences.
    callback::create_due(state)?;
    overlap::follow(state)?;
    let from = listed.last().map_or(&from, |(key, _)| key);
    // A task that `replace` has brought into the family keeps its id, which may have been passed.
    for start in [from, &prefix] {
        if let Some((next, _)) = state.rows.list(Table::Index, start, &end, 1)?.pop() {
            schedule(state, family, next);
            break;
        }
    }
    Ok(listed.len().max(1))
}
