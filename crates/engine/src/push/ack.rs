//! What a subscriber can do with the reservation id of its delivery: acknowledge, extend, release.
//!
//! Each affects only that subscriber's delivery. It works from the moment of the lease, since a
//! subscriber may act before the node has reported its 202.

use bessemer_model::{Handle, MessageId, Outcome, Rejection, ReservationId};

use crate::fault::{Fault, Refusal};
use crate::push::attempt::{self, ACCEPTED, find_held};
use crate::push::delivery::Delivery;
use crate::push::settings_of;
use crate::push::status::deliveries;
use crate::queue::depart::{acknowledge, remove};
use crate::queue::release::Release;
use crate::queue::touch::Touch;
use crate::state::{Place, State};
use crate::tables::message::MessageState;
use crate::tables::push::DeliveryState;

/// As on a pull queue: all or none, and messages that are gone are skipped unless all are. A handle
/// without a reservation deletes the message for all subscribers.
pub(crate) fn ack(
    state: &mut State,
    mut place: Place,
    handles: &[Handle],
) -> Result<Outcome, Refusal> {
    check(state, &place, handles)?;
    let count = change(state, &mut place, handles)?;
    state.save(&mut place);
    Ok(Outcome::Deleted { count })
}

fn check(state: &State, place: &Place, handles: &[Handle]) -> Result<(), Refusal> {
    let store = place.queue.row.store;
    let mut missing = handles.first().map(|first| first.message);
    for &Handle { message, reservation } in handles {
        let Some((position, row)) = state.find_message(store, message)? else { continue };
        missing = None;
        if let Some(reservation) = reservation {
            held(state, place, message, reservation)?;
        } else if deliveries(&state.rows, store, position, &row)?.iter().any(|(_, delivery)| {
            matches!(delivery.state, DeliveryState::Leased { .. } | DeliveryState::Accepted { .. })
        }) {
            return Err(Rejection::ReservationRequired { message }.into());
        }
    }
    missing.map_or(Ok(()), |message| Err(Rejection::MessageMissing { message }.into()))
}

/// Looks each handle up again: an earlier one may have ended the same delivery or message.
fn change(state: &mut State, place: &mut Place, handles: &[Handle]) -> Result<u32, Fault> {
    let mut count = 0;
    for &Handle { message, reservation } in handles {
        if let Some(reservation) = reservation {
            let Some(delivery) = find_held(state, place, message, reservation)? else { continue };
            attempt::succeed(state, place, delivery, ACCEPTED)?;
        } else {
            let found = state.find_message(place.queue.row.store, message)?;
            let Some((position, row)) = found else { continue };
            // A failed message was counted as a dead letter.
            let delete = if row.state == MessageState::Failed { remove } else { acknowledge };
            delete(state, place, position, &row)?;
        }
        count += 1;
    }
    Ok(count)
}

fn held(
    state: &State,
    place: &Place,
    message: MessageId,
    reservation: ReservationId,
) -> Result<Delivery, Refusal> {
    if state.find_message(place.queue.row.store, message)?.is_none() {
        return Err(Rejection::MessageMissing { message }.into());
    }
    let delivery = find_held(state, place, message, reservation)?;
    Ok(delivery.ok_or(Rejection::ReservationStale { message })?)
}

/// Without a timeout, the subscriber gets `retries_delay` again.
pub(crate) fn extend(state: &mut State, place: Place, touch: &Touch) -> Result<(), Refusal> {
    let mut delivery = held(state, &place, touch.message, touch.reservation)?;
    let time = touch.timeout.unwrap_or(settings_of(&place.queue).retries_delay);
    Ok(attempt::accept(state, &place, &mut delivery, time)?)
}

/// Counts as a failed attempt; the retry is due after the release's delay.
pub(crate) fn release(
    state: &mut State,
    mut place: Place,
    release: &Release,
) -> Result<(), Refusal> {
    let delivery = held(state, &place, release.message, release.reservation)?;
    let failure = (ACCEPTED, "The subscriber released the message");
    attempt::fail(state, &mut place, delivery, failure, release.delay)?;
    state.save(&mut place);
    Ok(())
}
