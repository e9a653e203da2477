//! The index from a message to the tasks that it was delivered to. Needs cluster version 3.
//!
//! Table `Index`: `@` project number, message id, task id from the newest.
//! Table `Row`: `n@` → the last task id and the next message sequence number at the upgrade.
//! Invariant: a task has one entry for each of its `TaskRow::messages`, for as long as it is kept.

use bessemer_model::{ClusterVersion, MessageId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::group::lookup::group;
use crate::state::State;
use crate::tables::lineage::{Provenance, ProvenanceRun};
use crate::tables::message::MessageRow;
use crate::tables::prefixes::{index, row};
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at};
use crate::task_group::lookup::numbers;

/// Bounds a batch's row. Later messages lose their provenance when they are acknowledged.
pub(crate) const PROVENANCE_RUNS_MAX: usize = 10;

fn prefix(project: u64, message: MessageId) -> Vec<u8> {
    bytes_key(index::TASK_BY_MESSAGE, project, &message.0.to_be_bytes())
}

pub(crate) fn key(project: u64, message: MessageId, task: TaskId) -> Vec<u8> {
    bytes_key(
        index::TASK_BY_MESSAGE,
        project,
        [message.0.to_be_bytes(), (!task.0).to_be_bytes()].as_flattened(),
    )
}

/// Indexes a new task. The caller saves it.
pub(crate) fn add(state: &mut State, id: TaskId, row: &mut TaskRow, messages: Vec<MessageId>) {
    assert!(row.messages.is_empty(), "a task is indexed once");
    if state.is_at_least(ClusterVersion::V3) {
        for message in &messages {
            state.rows.insert(Table::Index, key(row.project, *message, id), Vec::new());
        }
        row.messages = messages;
    }
}

/// Indexes the task that a push queue has just created for a subscriber.
pub(crate) fn add_pushed(state: &mut State, id: TaskId, message: &MessageRow) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V3) {
        let mut row = state.find_task(id)?.expect("it was just created");
        add(state, id, &mut row, vec![message.id]);
        row.flow.provenance = runs([message.details.provenance.clone()]);
        state.save_task(id, row);
    }
    Ok(())
}

/// Copies the provenance of a queue worker's messages to its new task. The caller saves it.
pub(crate) fn copy_provenance(state: &State, row: &mut TaskRow) -> Result<(), Fault> {
    let mut each = Vec::new();
    for source in row.sources() {
        let found = state.find_message(source.store, source.message)?;
        each.push(found.map(|(_, message)| message.details.provenance).unwrap_or_default());
    }
    row.flow.provenance = runs(each);
    Ok(())
}

/// Empty if no message has a provenance, which holds before cluster version 4.
fn runs(each: impl IntoIterator<Item = Provenance>) -> Vec<ProvenanceRun> {
    let mut runs = Vec::<ProvenanceRun>::new();
    for provenance in each {
        match runs.last_mut() {
            Some(last) if last.provenance == provenance => last.count += 1,
            _ => runs.push(ProvenanceRun { count: 1, provenance }),
        }
    }
    runs.truncate(PROVENANCE_RUNS_MAX);
    runs.pop_if(|last| last.provenance == Provenance::default());
    runs
}

/// The provenance that a message had when it was delivered to this task.
pub(crate) fn provenance(row: &TaskRow, message: MessageId) -> Option<&Provenance> {
    let index = row.messages.iter().position(|id| *id == message)?;
    let runs = row.flow.provenance.iter();
    runs.flat_map(|run| std::iter::repeat_n(&run.provenance, run.count as usize)).nth(index)
}

pub(crate) fn remove(state: &mut State, id: TaskId, row: &TaskRow) {
    for message in &row.messages {
        state.rows.delete(Table::Index, key(row.project, *message, id));
    }
}

/// Records where the index starts, at the upgrade to cluster version 3.
pub(crate) fn start(state: &mut State) -> Result<(), Fault> {
    if let Some(mut value) = state.rows.get(Table::Row, row::LAST_NUMBER.bytes())? {
        value.extend(state.core.next_sequence.to_be_bytes());
        state.rows.put(Table::Row, row::BY_MESSAGE_UPGRADE.bytes(), value);
    }
    Ok(())
}

/// The newest `count` indexed tasks of a message, newest first.
pub(crate) fn tasks(
    view: &dyn KvRead,
    project: u64,
    message: MessageId,
    count: usize,
) -> Result<Vec<TaskId>, Fault> {
    let inverted = numbers(view, &prefix(project, message), None, count)?;
    Ok(inverted.into_iter().map(|id| TaskId(!id)).collect())
}

/// The id up to which tasks of the message may be missing from the index.
pub(crate) fn unindexed_until(
    view: &dyn KvRead,
    message: MessageId,
) -> Result<Option<TaskId>, Fault> {
    if group(view)?.cluster_version < ClusterVersion::V3.0 {
        return Ok(Some(TaskId(u64::MAX)));
    }
    let Some(value) = view.get(Table::Row, row::BY_MESSAGE_UPGRADE.bytes())? else {
        return Ok(None);
    };
    let (task, sequence) = (number_at(&value, 0)?, number_at(&value, 8)?);
    Ok(message.sequence().filter(|posted| *posted < sequence).map(|_| TaskId(task)))
}
