//! Records a task's progress in its stream.
//!
//! Invariant: progress takes none of the items' space, and its newest value is always stored.

use bessemer_model::limits::STREAM_PROGRESS_KEPT;
use bessemer_model::work::stream::StreamChange;
use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::Table;

use super::open::{OpenStream, delete_chunk};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::read;
use crate::tables::stream::{self as keys, Chunk};
use crate::tables::task::TaskRow;

/// Called for an unfinished task whose progress was just set. The caller saves the task.
pub(crate) fn record(state: &mut State, id: TaskId, task: &mut TaskRow) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V6) {
        return Ok(());
    }
    let mut stream = OpenStream::find_or_create(state, id, task)?;
    stream.join(task);
    let count = stream.row.progress_count;
    if count >= STREAM_PROGRESS_KEPT || (count > 0 && stream.project_room(state)? == 0) {
        delete_newest(state, &mut stream)?;
    }
    let change = StreamChange::Progress { percent: task.percent, message: task.message.clone() };
    stream.row.progress_bytes += stream.push(state, vec![change])?;
    stream.row.progress_count += 1;
    stream.row.last_progress = stream.row.newest;
    stream.save(state)
}

fn delete_newest(state: &mut State, stream: &mut OpenStream) -> Result<(), Fault> {
    let row = &mut stream.row;
    let key = keys::chunk_key(row.number, row.last_progress);
    let chunk = read(&state.rows, Table::Body, &key, Chunk::decode)?;
    let bytes = chunk.ok_or_else(|| Fault::corrupt("a progress chunk is missing", key))?.bytes();
    delete_chunk(state, row.number, row.parent, row.last_progress);
    row.bytes -= bytes;
    row.progress_bytes -= bytes;
    row.progress_count -= 1;
    Ok(())
}
