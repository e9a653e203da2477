//! Unresolved failures: tasks that failed and have no retry, from cluster version 4.
//!
//! Invariant: an entry belongs to a stored task for which `key_of` returns it. Tasks that ended
//! before cluster version 4 have none.

use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::work::{End, TaskState};
use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::outcomes::unresolved_key;
use crate::tables::read;
use crate::tables::stats::{self, CodeStatsRow};
use crate::tables::task::TaskRow;

/// The entry that a failed task has until it is retried. A queue worker's task has none, because
/// its queue retries or dead-letters the message.
pub(crate) fn key_of(id: TaskId, row: &TaskRow) -> Option<Vec<u8>> {
    let has_failed = matches!(row.state, TaskState::Ended(End::Error | End::TimedOut));
    let ended_at = row.ended_at.filter(|_| has_failed && row.source.is_none())?;
    Some(unresolved_key(row.project, row.code, ended_at, id))
}

/// A finished task is being retried or deleted. Returns whether it was an unresolved failure.
pub(crate) fn resolve(state: &mut State, id: TaskId, row: &TaskRow) -> Result<bool, Fault> {
    let Some((entry, ended_at)) = key_of(id, row).zip(row.ended_at) else { return Ok(false) };
    if !state.is_at_least(ClusterVersion::V4) || state.rows.get(Table::Row, &entry)?.is_none() {
        return Ok(false);
    }
    state.rows.delete(Table::Row, entry);
    let key = stats::code_key(row.project, row.code);
    // A task outlives its code package.
    if let Some(mut code) = read(&state.rows, Table::Row, &key, CodeStatsRow::decode)? {
        code.unresolved.subtract(ended_at, [1]);
        state.save_row(key, code);
    }
    Ok(true)
}

/// `retry` is about to become the next try of `row`. Clients often know only a job's first id, so
/// it also retries the last try, if that is an unresolved failure.
pub(crate) fn retried(
    state: &mut State,
    (id, row): (TaskId, &TaskRow),
    retry: TaskId,
) -> Result<(), Fault> {
    resolve(state, id, row)?;
    let original = row.original.or(Some(id));
    let mut next = row.again.filter(|_| state.is_at_least(ClusterVersion::V4));
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(id) = next else { break };
        let Some(later) = state.find_task(id)?.filter(|it| it.original == original) else { break };
        next = later.again;
        if next.is_none() && resolve(state, id, &later)? {
            state.save_task(id, TaskRow { again: Some(retry), ..later });
        }
    }
    Ok(())
}
