//! Receive attempt ids: a receive that is retried returns the same messages and reservations.
//!
//! Not here: the receive itself (`receive.rs`).
//! Invariants: an attempt is repeated only while each of its reservations is as it left it; a
//! reservation that was repeated cannot be undone, since either response may have arrived.

use bessemer_model::limits::DEDUPLICATION_WINDOW;
use bessemer_model::{Position, ReservedMessage, StoreId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::queue::reserve::{self, Wish};
use crate::queue::touch::set_deadline;
use crate::state::{Place, State};
use crate::tables::attempt::{self, AttemptRow, Received};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::read;

fn find(state: &State, store: StoreId, id: &str) -> Result<Option<AttemptRow>, Fault> {
    read(&state.rows, Table::Index, &attempt::key(store, id), AttemptRow::decode)
}

/// Records the messages that a receive has just reserved, unless a reservation ends at once.
pub(crate) fn remember(
    state: &mut State,
    store: StoreId,
    id: &str,
    reserved: &[ReservedMessage],
) -> Result<(), Fault> {
    let (mut messages, mut first) = (Vec::new(), None);
    for message in reserved {
        let (position, row) = state.known_message(store, message.id)?;
        let MessageState::Reserved { until: Some(until), generation, .. } = row.state else {
            return Ok(());
        };
        messages.push(Received { position, generation, until });
        first.get_or_insert((position, row));
    }
    if let Some((position, mut row)) = first {
        row.details.attempt = Some(id.into());
        state.save_message(store, position, &row);
        let attempt = AttemptRow { at: state.now(), messages };
        state.rows.put(Table::Index, attempt::key(store, id), attempt.encode());
    }
    Ok(())
}

/// The messages of an earlier receive with this id, with their timeouts restarted.
pub(crate) fn repeat(
    state: &mut State,
    place: &Place,
    id: &str,
    wish: &Wish,
) -> Result<Option<Vec<ReservedMessage>>, Fault> {
    let (store, now) = (place.queue.row.store, state.now());
    let known = find(state, store, id)?.filter(|known| now < known.at.after(DEDUPLICATION_WINDOW));
    let Some(mut known) = known else { return Ok(None) };
    let mut rows = Vec::new();
    for received in &known.messages {
        let key = message::key(store, received.position);
        match read(&state.rows, Table::Row, &key, MessageRow::decode)? {
            Some(row) if is_unchanged(&row, received) => rows.push(row),
            Some(_) | None => return Ok(None),
        }
    }
    let mut messages = Vec::new();
    for (received, mut row) in known.messages.iter_mut().zip(rows) {
        let Received { position, generation, .. } = *received;
        if let Some(until) = reserve::deadline(state, &place.queue, wish, &row) {
            set_deadline(state, store, position, &mut row, until);
            received.until = until;
        }
        if let MessageState::Reserved { touch, .. } = &mut row.state {
            *touch = (*touch).max(1);
        }
        state.save_message(store, position, &row);
        messages.push(reserve::describe(state, place, wish, (position, &row), generation)?);
    }
    state.rows.put(Table::Index, attempt::key(store, id), known.encode());
    Ok(Some(messages))
}

fn is_unchanged(row: &MessageRow, received: &Received) -> bool {
    matches!(row.state, MessageState::Reserved { until, generation, .. }
        if until == Some(received.until) && generation == received.generation)
}

/// The reservation of a message ends, and with it the attempt that it names. The caller clears
/// `Details::attempt` if the message stays.
pub(crate) fn forget(
    state: &mut State,
    store: StoreId,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    let Some(id) = &row.details.attempt else { return Ok(()) };
    let first = find(state, store, id)?.and_then(|known| known.messages.first().copied());
    // A later receive may have reused the id.
    if first.is_some_and(|first| first.position == position) {
        state.rows.delete(Table::Index, attempt::key(store, id));
    }
    Ok(())
}
