//! Touch: a holder asks for more time, and the message counts one reservation more.
//!
//! Not here: dead letters; a touch counts but never moves. Source: ironmq-v3.md 4.7, 8.
//! Invariant: the generation stays, the touch number grows until it saturates, and every id of
//! the lineage stays valid.

use bessemer_model::limits::{MESSAGE_TIMEOUT_MAX, MESSAGE_TIMEOUT_MIN};
use bessemer_model::rejection::Timed;
use bessemer_model::{
    MessageId, Millis, Outcome, Position, ProjectId, QueueName, Rejection, ReservationId, StoreId,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::{Fault, Refusal};
use crate::push;
use crate::queue::check_time;
use crate::queue::reservation;
use crate::state::{Place, State};
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::timer::Timer;

/// Who asks, and for how long.
pub(crate) struct Touch {
    pub message: MessageId,
    pub reservation: ReservationId,
    pub timeout: Option<Millis>,
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    touch: &Touch,
) -> Result<Outcome, Refusal> {
    let place = open(state, project, queue, touch)?;
    if place.queue.row.settings.push.is_some() {
        push::ack::extend(state, place, touch)?;
        return Ok(tell(touch.reservation));
    }
    let held = check(state, place, touch)?;
    let reservation = change(state, held)?;
    Ok(tell(reservation))
}

pub(super) struct Held {
    pub place: Place,
    pub position: Position,
    pub row: MessageRow,
    timeout: Millis,
}

pub(super) fn open(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    touch: &Touch,
) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    if let Some(timeout) = touch.timeout {
        check_time(Timed::MessageTimeout, timeout, MESSAGE_TIMEOUT_MIN, MESSAGE_TIMEOUT_MAX)?;
    }
    state.queue(project, queue)
}

pub(super) fn check(state: &State, place: Place, touch: &Touch) -> Result<Held, Refusal> {
    let message = touch.message;
    let Some((position, row)) = state.find_message(place.queue.row.store, message)? else {
        return Err(Rejection::MessageMissing { message }.into());
    };
    if !reservation::holds(&state.core, &place.project.id, &row, touch.reservation) {
        return Err(Rejection::ReservationStale { message }.into());
    }
    let timeout = reservation::timeout_of(&place.queue.row.settings, &row, touch.timeout);
    Ok(Held { place, position, row, timeout })
}

/// Sets the deadline of a reservation to its timeout from now. The caller saves the row.
pub(super) fn move_deadline(state: &mut State, held: &mut Held) {
    let later = state.now().after(held.timeout);
    set_deadline(state, held.place.queue.row.store, held.position, &mut held.row, later);
}

/// `later` is after now. The caller saves the row.
pub(super) fn set_deadline(
    state: &mut State,
    store: StoreId,
    position: Position,
    row: &mut MessageRow,
    later: Millis,
) {
    // The reservation of a task has no deadline.
    if let MessageState::Reserved { until: Some(until), .. } = &mut row.state
        && *until != later
        && !mutants::on(Mutant::TouchDoesNotExtend)
    {
        state.remove_timer(&Timer::Lapse { due: *until, store, position });
        state.insert_timer(&Timer::Lapse { due: later, store, position }, Vec::new());
        *until = later;
    }
}

fn change(state: &mut State, mut held: Held) -> Result<ReservationId, Fault> {
    move_deadline(state, &mut held);
    let Held { place, position, mut row, .. } = held;
    let store = place.queue.row.store;
    let MessageState::Reserved { until, generation, touch } = row.state else {
        return Err(Fault::corrupt("a held message is not reserved", row.id.0.to_be_bytes()));
    };
    let touch = touch.saturating_add(1);
    row.state = MessageState::Reserved { until, generation, touch };
    row.reserved_count = row.reserved_count.saturating_add(1);
    state.save_message(store, position, &row);
    Ok(reservation::mint(&state.core, &place.project.id, row.id, generation, touch))
}

fn tell(reservation: ReservationId) -> Outcome {
    Outcome::Touched { reservation }
}
