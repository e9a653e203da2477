//! Finds a task by an id that its submitter chose.
//!
//! Table `Row`: `_` project number, early id → task id.
//!
//! Invariant: such a row exists exactly while its task lists the early id, unless the project was
//! deleted. The quotas of tasks therefore bound these rows too.

use bessemer_model::TaskId;
use bessemer_model::work::EarlyId;
use bessemer_model::work::early_id::PER_TASK_MAX;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::prefixes::row;
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at, number_key};

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::EARLY_ID, project)
}

pub(crate) fn key(project: u64, id: EarlyId) -> Vec<u8> {
    bytes_key(row::EARLY_ID, project, &id.0)
}

pub(crate) fn find(view: &dyn KvRead, project: u64, id: EarlyId) -> Result<Option<TaskId>, Fault> {
    let found = view.get(Table::Row, &key(project, id))?;
    found.map(|bytes| number_at(&bytes, 0).map(TaskId)).transpose()
}

/// Makes an early id name `task` instead of any other, unless `task` has left the history. If it
/// has too many, it forgets the oldest that is not its own.
pub(crate) fn attach(state: &mut State, id: Option<EarlyId>, task: TaskId) -> Result<(), Fault> {
    let Some(id) = id else { return Ok(()) };
    let Some(mut row) = state.find_task(task)? else { return Ok(()) };
    match find(&state.rows, row.project, id)? {
        Some(known) if known == task => return Ok(()),
        Some(other) => {
            let mut other_row = state.find_task(other)?.expect("an early id goes with its task");
            other_row.flow.early_ids.retain(|it| *it != id);
            state.save_task(other, other_row);
        }
        None => {}
    }
    let ids = &mut row.flow.early_ids;
    if ids.len() >= PER_TASK_MAX {
        let oldest = ids.remove(usize::from(ids.first() == row.flow.early_id.as_ref()));
        state.rows.delete(Table::Row, key(row.project, oldest));
    }
    ids.push(id);
    state.rows.put(Table::Row, key(row.project, id), task.0.to_be_bytes().to_vec());
    state.save_task(task, row);
    Ok(())
}

pub(super) fn forget(state: &mut State, row: &TaskRow) {
    for id in &row.flow.early_ids {
        state.rows.delete(Table::Row, key(row.project, *id));
    }
}
