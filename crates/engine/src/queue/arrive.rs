//! A message comes into a queue: by a post, or as a dead letter.
//!
//! Not here: its body, quotas, and where it came from.
//! Invariant: a message that arrives is the youngest of its store and of its ordering key.

use bessemer_model::{ClusterVersion, MessageId, Millis, OrderingKey, Position, ProjectId};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::queue::{expiry, ordering, placement};
use crate::state::{OpenQueue, State};
use crate::stats::age;
use crate::stats::messages::before_queue_change;
use crate::tables::message::{self, Details, MessageRow, MessageState};

/// A message on its way in.
pub(crate) struct Arrival {
    pub id: MessageId,
    /// Larger than any position in use.
    pub position: Position,
    pub body_bytes: u64,
    pub delay: Millis,
    /// How long it lives from now on, or `Millis::NEVER`.
    pub life: Millis,
    pub ordering_key: Option<OrderingKey>,
    pub reserved_count: u32,
    pub moved_from: Option<Position>,
    pub details: Details,
}

/// Puts the message's rows and counts it. The caller saves the queue.
pub(crate) fn arrive(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    arrival: Arrival,
) -> Result<(), Fault> {
    let store = queue.row.store;
    let position = arrival.position;
    assert!(position.0 < state.core.next_sequence, "positions come from the group's sequence");
    let oldest_of_key = match &arrival.ordering_key {
        None => true,
        Some(key) => {
            ordering::join(state, store, key, position)? || mutants::on(Mutant::OrderingKeyIgnored)
        }
    };
    let expires_at = expiry::bucket(state.now().after(arrival.life));
    let run = expiry::join(state, queue, position, expires_at)?;
    let message_state = if arrival.delay > Millis::ZERO {
        MessageState::Delayed { until: end_of_delay(state.now(), arrival.delay) }
    } else if oldest_of_key {
        MessageState::Ready
    } else {
        MessageState::Parked
    };
    let available_at = match message_state {
        _ if !state.is_at_least(ClusterVersion::V2) => None,
        MessageState::Delayed { until } => Some(until),
        _ => arrival.moved_from.map(|_| state.now()),
    };
    let mut row = MessageRow {
        id: arrival.id,
        body_bytes: arrival.body_bytes,
        state: message_state,
        reserved_count: arrival.reserved_count,
        expires_at,
        run,
        ordering_key: arrival.ordering_key,
        moved_from: arrival.moved_from,
        details: Details {
            available_at,
            is_returned: false,
            delay: if state.is_at_least(ClusterVersion::V2) { arrival.delay } else { Millis::ZERO },
            last_generation: None,
            received_at: None,
            turn: None,
            failing_since: None,
            ..arrival.details
        },
    };
    state.rows.insert(Table::Row, message::key(store, position), row.encode());
    if row.moved_from.is_some() {
        let place = position.0.to_be_bytes().to_vec();
        state.rows.insert(Table::Row, message::moved_key(store, row.id), place);
    }
    before_queue_change(state, &mut queue.row);
    queue.row.size += 1;
    queue.row.total += 1;
    queue.row.bytes += row.body_bytes;
    match message_state {
        MessageState::Ready => placement::put_ready(state, project, queue, position, &mut row),
        MessageState::Delayed { until } => {
            placement::put_delayed(state, &mut queue.row, position, until)
        }
        // Its turn comes when those before it are gone.
        MessageState::Parked => age::parked(state, queue, position),
        MessageState::Reserved { .. }
        | MessageState::Buried { .. }
        | MessageState::Pushing { .. }
        | MessageState::Failed => {
            unreachable!("nobody holds what has just arrived")
        }
    }
    Ok(())
}

fn end_of_delay(now: Millis, delay: Millis) -> Millis {
    let until = now.after(delay);
    if mutants::on(Mutant::DelayCutToSeconds) {
        return Millis(until.0 - until.0 % 1000).max(now.after(Millis(1)));
    }
    until
}
