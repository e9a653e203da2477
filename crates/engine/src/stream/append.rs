//! Append stream: stores the items of a running attempt.
//!
//! Invariants: an item of an attempt is stored at most once, and after those with a lower offset; a
//! gap stands wherever items are missing; a full stream rejects nothing, so that the job continues.

use bessemer_model::limits::{
    STREAM_APPEND_BYTES_MAX, STREAM_APPEND_ITEMS_MAX, STREAM_BYTES_MAX, STREAM_ITEM_BYTES_MAX,
};
use bessemer_model::units::ByteSize;
use bessemer_model::work::step::{STEP_NAME_BYTES_MAX, STEPS_MAX};
use bessemer_model::work::stream::{AppendStream, StreamChange, StreamItem};
use bessemer_model::{ProjectId, Rejection, WorkOutcome};
use bessemer_seam::mutants::{self, Mutant};

use super::open::OpenStream;
use crate::fault::{Fault, Refusal};
use crate::security::fence;
use crate::state::State;
use crate::tables::stream as keys;
use crate::tables::task::TaskRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: AppendStream,
) -> Result<WorkOutcome, Refusal> {
    let task = check(state, project, &command)?;
    Ok(WorkOutcome::StreamAppended { is_closed: change(state, task, command)? })
}

fn check(state: &State, project: &ProjectId, command: &AppendStream) -> Result<TaskRow, Refusal> {
    let task = state.task(&state.project(project)?, command.task)?;
    if !fence::is_current(&task, command.attempt) {
        return Err(Rejection::AttemptEnded { task: command.task }.into());
    }
    if task.flow.call.is_some() {
        let why = "A function with `batch` cannot emit. Return the values, or submit a task";
        return Err(Rejection::StreamInvalid { why: why.into() }.into());
    }
    match problem(command) {
        Some(why) => Err(Rejection::StreamInvalid { why: why.into() }.into()),
        None => Ok(task),
    }
}

fn problem(AppendStream { offset, items, .. }: &AppendStream) -> Option<String> {
    let bytes: usize = items.iter().map(|item| item.value.len() + item.step.len()).sum();
    if let Some(item) = items.iter().find(|item| item.value.len() > STREAM_ITEM_BYTES_MAX) {
        Some(format!(
            "An item has {} bytes; the limit is {STREAM_ITEM_BYTES_MAX}. Emit it in parts",
            item.value.len()
        ))
    } else if items.iter().any(|item| item.step.len() > STEP_NAME_BYTES_MAX) {
        Some(format!("The name of a step may have at most {STEP_NAME_BYTES_MAX} bytes"))
    } else if items.len() > STREAM_APPEND_ITEMS_MAX || bytes > STREAM_APPEND_BYTES_MAX {
        Some(format!(
            "A request may have at most {STREAM_APPEND_ITEMS_MAX} items and {}. Split it",
            ByteSize(STREAM_APPEND_BYTES_MAX as u64)
        ))
    } else if offset.checked_add(items.len() as u64).is_none() {
        Some("The offset is too large. Send the number of items emitted so far".into())
    } else {
        None
    }
}

/// Returns whether the stream stores no further items of the attempt.
fn change(state: &mut State, mut task: TaskRow, command: AppendStream) -> Result<bool, Fault> {
    let AppendStream { task: id, offset, items, .. } = command;
    if offset == 0 && items.is_empty() {
        return Ok(false);
    }
    let mut stream = OpenStream::find_or_create(state, id, &task)?;
    if !stream.take_over(state, id, &task)? {
        return Ok(true);
    }
    if stream.join(&mut task) {
        state.save_task(id, task);
    }
    if !stream.row.is_closed {
        store(state, &mut stream, offset, items)?;
    }
    let is_closed = stream.row.is_closed;
    stream.save(state).map(|()| is_closed)
}

/// Stores what is new as one chunk, as far as it fits.
fn store(
    state: &mut State,
    stream: &mut OpenStream,
    offset: u64,
    mut items: Vec<StreamItem>,
) -> Result<(), Fault> {
    let (expected, end) = (stream.row.offset, offset + items.len() as u64);
    if end <= expected {
        return Ok(());
    }
    if !mutants::on(Mutant::StreamItemRepeated) {
        items.drain(..expected.saturating_sub(offset) as usize);
    }
    stream.row.offset = end;
    let job_room = STREAM_BYTES_MAX.saturating_sub(stream.row.bytes - stream.row.progress_bytes);
    let project_room = stream.project_room(state)?;
    let mut room = job_room.min(project_room);
    let mut changes = Vec::with_capacity(items.len() + 1);
    let mut is_full = room == 0;
    if offset > expected && !is_full {
        changes.push(StreamChange::Gap { count: Some(offset - expected) });
        stream.row.needs_restart = true;
    }
    let has_steps = items.iter().any(|item| !item.step.is_empty());
    let mut steps = if has_steps { keys::steps(&state.rows, stream.row.number)? } else { vec![] };
    let known_steps = steps.len();
    for item in items {
        // Consecutive items mostly have the same step, so the search starts at the end.
        let is_new_step = !item.step.is_empty() && !steps.iter().rev().any(|it| *it == item.step);
        is_full |= item.bytes() > room || (is_new_step && steps.len() >= STEPS_MAX as usize);
        if is_full {
            break;
        }
        room -= item.bytes();
        steps.extend(is_new_step.then(|| item.step.clone()));
        stream.row.needs_restart |= item.step.is_empty();
        changes.push(StreamChange::Item(item));
    }
    if steps.len() > known_steps {
        stream.set_steps(state, &steps);
    }
    if is_full {
        changes.push(StreamChange::Gap { count: None });
        stream.row.is_closed = true;
        // The project may have room again for the next attempt. A job that is full stays closed,
        // so that its attempts cannot add restarts and gaps without bound.
        stream.row.needs_restart |= project_room < job_room;
    }
    stream.row.has_gap |= is_full || offset > expected;
    stream.push(state, changes).map(drop)
}
