//! Ack of many: all or none; those already gone are skipped, unless all are.
//!
//! Not here: clearing (an empty list deletes nothing). Source: ironmq-v3.md 4.6.

use bessemer_model::limits::DELETE_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{Handle, Outcome, Position, ProjectId, QueueName, Rejection};

use crate::fault::{Fault, Refusal};
use crate::push;
use crate::queue::ack::check_handle;
use crate::queue::depart::acknowledge;
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::message::{MessageRow, MessageState};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    handles: &[Handle],
) -> Result<Outcome, Refusal> {
    let place = open(state, project, queue, handles)?;
    if place.queue.row.settings.push.is_some() {
        return push::ack::ack(state, place, handles);
    }
    let messages = check(state, &place, handles)?;
    let count = change(state, place, messages)?;
    Ok(tell(count))
}

/// Messages with their places, in the order of their ids.
type Found = Vec<(Position, MessageRow)>;

fn open(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    handles: &[Handle],
) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    if handles.len() > DELETE_COUNT_MAX {
        let (count, count_max) = (handles.len() as u64, DELETE_COUNT_MAX as u64);
        return Err(Rejection::CountOutOfRange { what: Counted::Deletes, count, count_max }.into());
    }
    state.queue(project, queue)
}

/// The messages to delete, each once.
fn check(state: &State, place: &Place, handles: &[Handle]) -> Result<Found, Refusal> {
    let store = place.queue.row.store;
    let mut messages = Found::with_capacity(handles.len());
    for handle in handles {
        if let Some((position, row)) = state.find_message(store, handle.message)? {
            check_handle(&state.core, &place.project.id, &row, *handle)?;
            messages.push((position, row));
        }
    }
    messages.sort_unstable_by_key(|(_, row)| row.id);
    messages.dedup_by_key(|(_, row)| row.id);
    match handles.first() {
        Some(first) if messages.is_empty() => {
            Err(Rejection::MessageMissing { message: first.message }.into())
        }
        Some(_) | None => Ok(messages),
    }
}

fn change(state: &mut State, mut place: Place, messages: Found) -> Result<u32, Fault> {
    let (count, mut was_ready) = (messages.len() as u32, false);
    for (position, row) in messages {
        // Read again: one that left may have freed, and so changed, another of its key.
        let row = match row.ordering_key {
            Some(_) => state.message(place.queue.row.store, position)?,
            None => row,
        };
        was_ready |= row.state == MessageState::Ready;
        acknowledge(state, &mut place, position, &row)?;
    }
    if was_ready {
        age::skip_removed(state, &mut place.queue)?;
    }
    state.save(&mut place);
    Ok(count)
}

fn tell(count: u32) -> Outcome {
    Outcome::Deleted { count }
}
