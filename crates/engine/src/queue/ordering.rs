//! Ordering keys: of the messages of a key, only the oldest may be ready.
//!
//! A receive from a FIFO queue also reserves those that follow it: a run. A run has no gaps, so every
//! message in flight is ahead of all that were never delivered, and blocks them.
//!
//! Not here: messages without a key.
//! Invariants: `H` names the oldest message of a key and exists while the key has messages; all
//! others of the key are in `K`. Every step costs a constant number of rows, however many wait.

use bessemer_model::{OrderingKey, Position, ProjectId, StoreId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queue::placement;
use crate::state::{OpenQueue, State};
use crate::stats::age;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::number_at;

/// The youngest message of the key comes in. Returns whether it is also the oldest.
pub(crate) fn join(
    state: &mut State,
    store: StoreId,
    key: &OrderingKey,
    position: Position,
) -> Result<bool, Fault> {
    match head(&state.rows, store, key)? {
        None => {
            let place = position.0.to_be_bytes().to_vec();
            state.rows.insert(Table::Row, message::head_key(store, key), place);
            Ok(true)
        }
        Some(head) => {
            assert!(head < position, "who arrives is the youngest of its key");
            let key = message::parked_key(store, key, position);
            state.rows.insert(Table::Index, key, Vec::new());
            Ok(false)
        }
    }
}

/// Takes a position out of its key's line. Returns the next one, if that is the oldest now.
pub(crate) fn remove(
    state: &mut State,
    store: StoreId,
    key: &OrderingKey,
    position: Position,
) -> Result<Option<Position>, Fault> {
    let head_key = message::head_key(store, key);
    let head = head(&state.rows, store, key)?
        .ok_or_else(|| Fault::corrupt("an ordering key has no oldest message", &head_key))?;
    if head != position {
        assert!(head < position, "the head is the oldest of its key");
        state.rows.delete(Table::Index, message::parked_key(store, key, position));
        return Ok(None);
    }
    // Nothing of the key is before the head, so this reads over no dead rows.
    let Some(next) = behind(state, store, key, position)? else {
        state.rows.delete(Table::Row, head_key);
        return Ok(None);
    };
    state.rows.delete(Table::Index, message::parked_key(store, key, next));
    state.rows.put(Table::Row, head_key, next.0.to_be_bytes().to_vec());
    Ok(Some(next))
}

/// The first message in the key's line after `position`, which is not in it.
pub(crate) fn behind(
    state: &mut State,
    store: StoreId,
    key: &OrderingKey,
    position: Position,
) -> Result<Option<Position>, Fault> {
    let from = message::parked_key(store, key, position);
    let to = message::parked_key(store, key, Position(u64::MAX));
    let Some((next, _)) = state.rows.list(Table::Index, &from, &to, 1)?.pop() else {
        return Ok(None);
    };
    Ok(Some(Position(number_at(&next, message::parked_position_at(&next))?)))
}

/// A message of the key has left: if it was the oldest, the next one takes its place.
pub(crate) fn leave(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    key: &OrderingKey,
    position: Position,
) -> Result<(), Fault> {
    let store = queue.row.store;
    let next = remove(state, store, key, position)?;
    age::line_changed(state, queue, key, position, next)?;
    let Some(next) = next else { return Ok(()) };
    let mut row = state.message(store, next)?;
    match row.state {
        MessageState::Parked => {
            row.state = MessageState::Ready;
            // The hash chain covers the order of writes, so released versions fix this order.
            state.save_message(store, next, &row);
            placement::put_ready(state, project, queue, next, &mut row);
            if row.details.turn.is_some() {
                state.save_message(store, next, &row);
            }
        }
        // It blocks its key in turn.
        MessageState::Delayed { .. }
        | MessageState::Reserved { .. }
        | MessageState::Buried { .. } => {}
        MessageState::Ready | MessageState::Pushing { .. } | MessageState::Failed => {
            return Err(Fault::corrupt(
                "a message was free before the oldest of its key left",
                message::key(store, next),
            ));
        }
    }
    Ok(())
}

/// Whether the queue has an older message with the same ordering key.
pub(crate) fn is_blocked(
    rows: &dyn KvRead,
    store: StoreId,
    position: Position,
    row: &MessageRow,
) -> Result<bool, Fault> {
    let Some(key) = &row.ordering_key else { return Ok(false) };
    Ok(head(rows, store, key)? != Some(position))
}

/// Position of the oldest message of the key.
pub(crate) fn head(
    rows: &dyn KvRead,
    store: StoreId,
    key: &OrderingKey,
) -> Result<Option<Position>, Fault> {
    match rows.get(Table::Row, &message::head_key(store, key))? {
        Some(bytes) => Ok(Some(Position(number_at(&bytes, 0)?))),
        None => Ok(None),
    }
}
