//! Remembers the `once` value of each task for as long as that task is kept.
//!
//! Table `Row`: `+` project number, code package's name, value → task id. The name is part of the
//! key so that a token cannot suppress the tasks of code that it may not invoke.

use bessemer_model::work::NewTask;
use bessemer_model::{CodeName, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::Writer;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at};

fn key(project: u64, code: &CodeName, value: &str) -> Option<Vec<u8>> {
    (!value.is_empty()).then(|| {
        let mut writer = Writer::default();
        writer.text(code.as_str());
        writer.raw(value.as_bytes());
        bytes_key(b'+', project, &writer.finish())
    })
}

pub(crate) fn key_of(row: &TaskRow) -> Option<Vec<u8>> {
    key(row.project, &row.code_name, &row.flow.once)
}

/// The task that was submitted with the same value.
pub(super) fn find(state: &State, project: u64, task: &NewTask) -> Result<Option<TaskId>, Fault> {
    let Some(key) = key(project, &task.code, &task.options.once) else { return Ok(None) };
    state.rows.get(Table::Row, &key)?.map(|bytes| number_at(&bytes, 0).map(TaskId)).transpose()
}

pub(super) fn remember(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(key) = key_of(row) {
        state.rows.insert(Table::Row, key, id.0.to_be_bytes().to_vec());
    }
}

pub(crate) fn forget(state: &mut State, row: &TaskRow) {
    if let Some(key) = key_of(row) {
        state.rows.delete(Table::Row, key);
    }
}
