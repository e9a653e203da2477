//! Unblock: releases, dead-letters or deletes a message, whoever holds it.
//!
//! Invariants: the message's reservation ends, and so do those of the later messages of its ordering
//! key, which a FIFO receive took with it; the remaining messages of the key keep their order.

use bessemer_model::limits::RESERVE_COUNT_MAX;
use bessemer_model::{
    DeadLetterReason, MessageId, Millis, Outcome, Position, ProjectId, QueueName, Rejection,
    Unblock,
};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::queue::{dead_letter, depart, kick};
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::number_at;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    message: MessageId,
    how: Unblock,
) -> Result<Outcome, Refusal> {
    let mut place = state.queue(state.project(project)?, queue)?;
    let (position, row) = check(state, &place, message, how)?;
    release_run(state, &mut place, position, &row)?;
    change(state, &mut place, position, row, how)?;
    state.save(&mut place);
    Ok(Outcome::Done)
}

fn check(
    state: &State,
    place: &Place,
    message: MessageId,
    how: Unblock,
) -> Result<(Position, MessageRow), Refusal> {
    let queue = &place.queue.row;
    let Some((position, row)) = state.find_message(queue.store, message)? else {
        return Err(Rejection::MessageMissing { message }.into());
    };
    let is_free = matches!(row.state, MessageState::Ready | MessageState::Parked);
    if queue.settings.push.is_some() || (how == Unblock::Release && is_free) {
        return Err(Rejection::MessageUnavailable { message }.into());
    }
    if how == Unblock::DeadLetter && queue.settings.dead_letter.is_none() {
        return Err(Rejection::setting(Unblock::NO_TARGET).into());
    }
    Ok((position, row))
}

/// Ends the reservations behind the message. One receive takes at most `RESERVE_COUNT_MAX`.
fn release_run(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    let Some(key) = &row.ordering_key else { return Ok(()) };
    let store = place.queue.row.store;
    let from = message::parked_key(store, key, Position(position.0 + 1));
    let to = message::parked_key(store, key, Position(u64::MAX));
    for (entry, _) in state.rows.list(Table::Index, &from, &to, RESERVE_COUNT_MAX as usize)? {
        let next = Position(number_at(&entry, message::parked_position_at(&entry))?);
        let row = state.message(store, next)?;
        if matches!(row.state, MessageState::Reserved { .. }) {
            depart::give_back(state, place, next, row, Millis::ZERO)?;
        }
    }
    Ok(())
}

fn change(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: MessageRow,
    how: Unblock,
) -> Result<(), Fault> {
    let was_ready = row.state == MessageState::Ready;
    match how {
        Unblock::Release if matches!(row.state, MessageState::Reserved { .. }) => {
            depart::give_back(state, place, position, row, Millis::ZERO)?;
        }
        Unblock::Release => kick::kick(state, place, position, row)?,
        Unblock::Delete => depart::acknowledge(state, place, position, &row)?,
        Unblock::DeadLetter => {
            let setting = place.queue.row.settings.dead_letter.as_ref().expect("it was checked");
            let mut target = dead_letter::open_target(state, &mut place.project, &setting.queue)?;
            let reason = DeadLetterReason::Manual;
            dead_letter::move_message(state, place, &mut target, position, row, reason)?;
            state.save_queue(&place.project, &mut target);
        }
    }
    if was_ready {
        age::skip_removed(state, &mut place.queue)?;
    }
    Ok(())
}
