//! A message leaves a queue, or a holder: removal, and the end of a reservation.
//!
//! Not here: who may do it.
//! Invariants: what leaves takes all its rows with it and frees the next of its key; a message
//! past its life is never given back.

use bessemer_model::{ClusterVersion, Millis, Position, ProjectId, StoreId};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::push;
use crate::queue::{content, expiry, ordering, placement};
use crate::state::{OpenQueue, Place, State};
use crate::stats::messages::{Event, before_change, before_queue_change, count};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::timer::Timer;

/// Takes the message out of the queue, all but its body. The caller saves the queue.
pub(crate) fn depart(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    let store = queue.row.store;
    before_queue_change(state, &mut queue.row);
    state.rows.delete(Table::Row, message::key(store, position));
    if row.moved_from.is_some() {
        state.rows.delete(Table::Row, message::moved_key(store, row.id));
    }
    placement::detach(state, &mut queue.row, position, row)?;
    queue.row.size -= 1;
    queue.row.bytes -= row.body_bytes;
    expiry::leave(state, queue, row)?;
    if row.is_fanned_out() {
        state.budget.charge(row.details.lanes.len(), 0);
        push::delivery::forget_all(state, project, queue, position, row)?;
    } else if let Some(key) = &row.ordering_key {
        ordering::leave(state, project, queue, key, position)?;
    }
    Ok(())
}

/// A reservation ends before its time. One that a task has has none.
pub(crate) fn never_lapse(
    state: &mut State,
    until: Option<Millis>,
    store: StoreId,
    position: Position,
) {
    if let Some(due) = until {
        state.remove_timer(&Timer::Lapse { due, store, position });
    }
}

/// Removes the message for good. The caller saves the place.
pub(crate) fn remove(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    depart(state, &place.project.id, &mut place.queue, position, row)?;
    if !mutants::on(Mutant::BodyLeftBehind) {
        content::delete(state, row);
    }
    before_change(state, &mut place.project);
    place.project.row.usage.messages -= 1;
    place.project.row.usage.bytes -= row.body_bytes;
    Ok(())
}

/// Removes a message that its consumer is done with, and counts it. The caller saves the place.
pub(crate) fn acknowledge(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    count(state, place, Event::Acked);
    remove(state, place, position, row)
}

/// Removes a message that reached its expiration, and counts it. The caller saves the place.
pub(crate) fn expire(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    state.effects.count_expired(&place.project.id, &place.queue.name);
    count(state, place, Event::Expired);
    remove(state, place, position, row)
}

/// Ends a reservation: the message returns to its place after `delay`, or vanishes if its life is
/// over. The caller saves the place.
pub(crate) fn give_back(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
    delay: Millis,
) -> Result<(), Fault> {
    if let MessageState::Reserved { generation, .. } = row.state
        && state.is_at_least(ClusterVersion::V2)
    {
        row.details.is_returned = true;
        row.details.last_generation = Some(generation);
    }
    unreserve(state, place, position, row, delay)
}

/// `give_back` for a reservation whose time is up.
pub(crate) fn time_out(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V2) {
        row.details.counts.timeouts = row.details.counts.timeouts.saturating_add(1);
    }
    give_back(state, place, position, row, Millis::ZERO)
}

/// `give_back` at the holder's request.
pub(crate) fn release(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
    delay: Millis,
) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V2) {
        row.details.counts.releases = row.details.counts.releases.saturating_add(1);
        row.details.delay = delay;
    }
    give_back(state, place, position, row, delay)
}

/// `give_back`, after which the next reservation is not counted as a redelivery.
pub(crate) fn unreserve(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
    delay: Millis,
) -> Result<(), Fault> {
    if row.expires_at <= state.now() {
        return expire(state, place, position, &row);
    }
    if !matches!(row.state, MessageState::Reserved { .. }) {
        return Err(Fault::corrupt("a reservation ends that is none", row.id.0.to_be_bytes()));
    }
    let queue = &mut place.queue;
    placement::detach(state, &mut queue.row, position, &row)?;
    expiry::rearm(state, queue, position, &mut row)?;
    row.details.attempt = None;
    if delay > Millis::ZERO {
        let until = state.now().after(delay);
        row.state = MessageState::Delayed { until };
        placement::put_delayed(state, &mut queue.row, position, until);
    } else {
        placement::free(state, &place.project.id, queue, position, &mut row)?;
    }
    state.save_message(queue.row.store, position, &row);
    Ok(())
}
