//! Change: a batch of actions on messages, each of which succeeds or fails by itself.
//!
//! Not here: the all-or-none acks (`ack.rs`, `ack_many.rs`).
//! Invariants: an action whose result is not `Done` changes nothing; a reservation that was
//! superseded by another is never accepted; one that has only ended (by a lapse, a release or a
//! burial) is accepted by the SQS actions alone, and not in a FIFO queue.

use bessemer_model::limits::{CHANGE_COUNT_MAX, LONG_TIME_MAX, VISIBILITY_MAX};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::{
    Action, Changed, MessageId, Millis, Outcome, Position, ProjectId, QueueName, ReservationId,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::{Fault, Refusal};
use crate::queue::touch::set_deadline;
use crate::queue::{check_count, check_time, depart, kick, placement, reservation, reserve};
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::message::{MessageRow, MessageState};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    changes: &[(MessageId, Action)],
) -> Result<Outcome, Refusal> {
    let mut place = check(state, project, queue, changes)?;
    let mut results = Vec::with_capacity(changes.len());
    for &(message, action) in changes {
        results.push(match check_action(state, &place, message, action)? {
            Ok((position, row)) => {
                change(state, &mut place, position, row, action)?;
                Changed::Done
            }
            Err(result) => result,
        });
    }
    if results.contains(&Changed::Done) {
        state.save(&mut place);
    }
    Ok(Outcome::Changed { results })
}

fn check(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    changes: &[(MessageId, Action)],
) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    check_count(Counted::Changes, changes.len() as u64, CHANGE_COUNT_MAX as u64)?;
    for (_, action) in changes {
        match *action {
            Action::SetVisibility { timeout, .. } => {
                check_time(Timed::MessageTimeout, timeout, Millis::ZERO, VISIBILITY_MAX)?;
            }
            Action::Release { delay, .. } => {
                check_time(Timed::Delay, delay, Millis::ZERO, LONG_TIME_MAX)?;
            }
            _ => {}
        }
    }
    state.queue(project, queue)
}

/// The message, if the action applies to it.
fn check_action(
    state: &State,
    place: &Place,
    message: MessageId,
    action: Action,
) -> Result<Result<(Position, MessageRow), Changed>, Fault> {
    let project = &place.project.id;
    if let Action::Delete { reservation } | Action::SetVisibility { reservation, .. } = action
        && !reservation::is_genuine(&state.core, project, message, reservation)
    {
        return Ok(Err(Changed::Invalid));
    }
    let Some((position, row)) = state.find_message(place.queue.row.store, message)? else {
        return Ok(Err(Changed::Missing));
    };
    let holds = |id| reservation::holds(&state.core, project, &row, id);
    let result = match action {
        _ if place.queue.row.settings.push.is_some() => Err(Changed::WrongState),
        Action::Delete { reservation } => check_receipt(place, &row, reservation),
        Action::SetVisibility { reservation, timeout } => check_receipt(place, &row, reservation)
            .and_then(|()| check_visibility(state.now(), &row, timeout)),
        Action::Remove { reservation } => {
            let is_free = !matches!(row.state, MessageState::Reserved { .. });
            require(is_free || reservation.is_some_and(holds), Changed::Stale)
        }
        Action::Renew { reservation }
        | Action::Release { reservation, .. }
        | Action::Abandon { reservation }
        | Action::Bury { reservation, .. } => require(holds(reservation), Changed::Stale),
        Action::Kick => require(
            matches!(row.state, MessageState::Buried { .. } | MessageState::Delayed { .. }),
            Changed::WrongState,
        ),
    };
    Ok(result.map(|()| (position, row)))
}

fn require(condition: bool, otherwise: Changed) -> Result<(), Changed> {
    if condition { Ok(()) } else { Err(otherwise) }
}

/// The rules for an SQS receipt handle. `id` is genuine.
fn check_receipt(place: &Place, row: &MessageRow, id: ReservationId) -> Result<(), Changed> {
    if let MessageState::Reserved { generation, .. } = row.state {
        let is_current = generation == id.generation();
        return require(is_current || mutants::on(Mutant::SupersededHandleDeletes), Changed::Stale);
    }
    require(row.details.last_generation == Some(id.generation()), Changed::Stale)?;
    require(!place.queue.row.settings.options.fifo, Changed::Lapsed)
}

fn check_visibility(now: Millis, row: &MessageRow, timeout: Millis) -> Result<(), Changed> {
    let applies = matches!(row.state, MessageState::Reserved { .. } | MessageState::Ready);
    require(applies, Changed::WrongState)?;
    let is_within = |received: Millis| now.after(timeout) <= received.after(VISIBILITY_MAX);
    require(
        timeout == Millis::ZERO || row.details.received_at.is_none_or(is_within),
        Changed::TooLong,
    )
}

fn change(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
    action: Action,
) -> Result<(), Fault> {
    let (store, was_ready) = (place.queue.row.store, row.state == MessageState::Ready);
    match action {
        Action::Delete { .. } | Action::Remove { .. } => {
            depart::acknowledge(state, place, position, &row)?;
        }
        Action::SetVisibility { timeout: Millis::ZERO, .. } if was_ready => {}
        Action::SetVisibility { timeout: Millis::ZERO, .. } => {
            depart::release(state, place, position, row, Millis::ZERO)?;
        }
        Action::SetVisibility { reservation, timeout } => {
            let until = state.now().after(timeout);
            if was_ready {
                placement::detach(state, &mut place.queue.row, position, &row)?;
                // As if touched: its response has arrived, so it cannot be undone.
                let held = (reservation.generation(), reservation.touch().max(1));
                reserve::hold(state, &mut place.queue.row, position, &mut row, Some(until), held);
            } else {
                set_deadline(state, store, position, &mut row, until);
            }
            state.save_message(store, position, &row);
        }
        Action::Renew { .. } => {
            let timeout = reservation::timeout_of(&place.queue.row.settings, &row, None);
            let until = state.now().after(timeout);
            set_deadline(state, store, position, &mut row, until);
            state.save_message(store, position, &row);
        }
        Action::Release { priority, delay, .. } => {
            row.details.priority = priority.unwrap_or(row.details.priority);
            depart::release(state, place, position, row, delay)?;
        }
        Action::Abandon { .. } => depart::give_back(state, place, position, row, Millis::ZERO)?,
        Action::Bury { reservation, priority } => {
            row.details.priority = priority.unwrap_or(row.details.priority);
            kick::bury(state, place, position, row, reservation.generation())?;
        }
        Action::Kick => kick::kick(state, place, position, row)?,
    }
    if was_ready {
        age::skip_removed(state, &mut place.queue)?;
    }
    Ok(())
}
