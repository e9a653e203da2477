//! Removes the rows that a cleared or deleted push queue leaves behind.
//!
//! Invariant: channels go last, since they name the indexes of the deliveries.

use bessemer_model::limits::{SUBSCRIBERS_MAX, SWEEP_ROWS_MAX};
use bessemer_model::{Position, StoreId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::group::sweep::{MESSAGE_ROWS_MAX, sweep_prefix};
use crate::push::delivery::Delivery;
use crate::push::{channels, retention};
use crate::state::State;
use crate::tables::message::{self, MessageRow};
use crate::tables::push::{DeliveryState, channel_key, delivery_key, finished_prefix};

/// Itself, its timer or its place in the ready index, and the head and place of its ordering key.
const DELIVERY_ROWS: usize = 4;
/// Itself and its timer.
const CHANNEL_ROWS: usize = 2;

const _: () = assert!(2 * MESSAGE_ROWS_MAX + DELIVERY_ROWS * SUBSCRIBERS_MAX < SWEEP_ROWS_MAX);

/// How many rows `message` may delete.
pub(crate) fn rows_of(row: &MessageRow) -> usize {
    DELIVERY_ROWS * row.details.lanes.len()
}

pub(crate) fn message(
    state: &mut State,
    store: StoreId,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    for lane in &row.details.lanes {
        let delivery = Delivery::read(&state.rows, store, position, *lane)?;
        state.rows.delete(Table::Row, delivery_key(store, position, *lane));
        delivery.timer(store).into_iter().for_each(|timer| state.remove_timer(&timer));
        if delivery.row.state == DeliveryState::Ready
            && let Some(channel) = channels::find(&state.rows, store, delivery.row.channel)?
        {
            state.remove_ready(channel.index, position);
        }
        if let Some(key) = row.ordering_key.as_ref().filter(|_| delivery.row.state.is_open())
            && let Some(channel) = channels::find(&state.rows, store, *lane)?
        {
            state.rows.delete(Table::Row, message::head_key(channel.index, key));
            state.rows.delete(Table::Index, message::parked_key(channel.index, key, position));
        }
    }
    Ok(())
}

/// Removes statuses and channels, at most `left` rows. Returns whether none remain.
pub(crate) fn store(state: &mut State, store: StoreId, left: &mut usize) -> Result<bool, Fault> {
    if let Some(range) = retention::find(state, store)? {
        let Some(rest) = left.checked_sub(retention::RELEASE_ROWS) else { return Ok(false) };
        *left = rest;
        retention::release(state, range)?;
    }
    if !sweep_prefix(state, &finished_prefix(store), left)? {
        return Ok(false);
    }
    for (id, mut channel) in channels::read_channels(&state.rows, store)? {
        let Some(rest) = left.checked_sub(CHANNEL_ROWS) else { return Ok(false) };
        *left = rest;
        channels::unpause(state, store, id, &mut channel);
        state.forget_store(channel.index);
        state.rows.delete(Table::Row, channel_key(store, id));
    }
    Ok(true)
}
