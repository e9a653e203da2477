//! The deliveries of a message, and what each means for one subscriber.

use bessemer_model::push::PushState;
use bessemer_model::{Millis, Position, StoreId, SubscriberId};
use bessemer_seam::kv::KvRead;

use crate::fault::Fault;
use crate::push::delivery::Delivery;
use crate::tables::message::MessageRow;
use crate::tables::push::{DeliveryRow, DeliveryState, Try};

/// With their lanes; none before the message is fanned out.
pub(crate) fn deliveries(
    rows: &dyn KvRead,
    store: StoreId,
    position: Position,
    message: &MessageRow,
) -> Result<Vec<(SubscriberId, DeliveryRow)>, Fault> {
    let read = |lane: &SubscriberId| Ok((*lane, Delivery::read(rows, store, position, *lane)?.row));
    message.details.lanes.iter().map(read).collect()
}

/// The state for a subscriber, and when its retry is due. `is_its_own` is false while a unicast
/// delivery is with another subscriber.
pub(crate) fn summarize(
    delivery: &DeliveryRow,
    tried: Option<&Try>,
    is_its_own: bool,
) -> (PushState, Option<Millis>) {
    match delivery.state {
        DeliveryState::Delivered if is_its_own => (PushState::Delivered, None),
        DeliveryState::Leased { .. } | DeliveryState::Accepted { .. } if is_its_own => {
            (PushState::Reserved, None)
        }
        _ if tried.is_none() => (PushState::Queued, None),
        DeliveryState::Waiting { until } => (PushState::Retrying, Some(until)),
        state if state.is_open() => (PushState::Retrying, None),
        _ => (PushState::Failed, None),
    }
}
