//! Receive: the reserve of SQS, with FIFO runs, attempt ids and a timeout of 0.
//!
//! Not here: choosing the messages (`reserve.rs`).
//! Invariant: a reservation with a timeout of 0 ends within its command, after all messages are
//! chosen, and counts as a timeout.

use bessemer_model::limits::{MESSAGE_LABEL_BYTES_MAX, MESSAGE_TIMEOUT_MAX, RESERVE_COUNT_MAX};
use bessemer_model::rejection::{Counted, Named, Timed};
use bessemer_model::{Millis, Outcome, ProjectId, QueueName, ReservedMessage};

use crate::fault::{Fault, Refusal};
use crate::queue::reserve::{self, Holder, Wish};
use crate::queue::{attempt, check_count, check_length, check_time, depart};
use crate::state::{Place, State};
use crate::tables::flow::Entry;

/// The fields of `QueueCommand::Receive`.
pub(crate) struct Receive {
    pub count: u32,
    pub timeout: Option<Millis>,
    pub attempt: Option<Box<str>>,
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    receive: &Receive,
) -> Result<Outcome, Refusal> {
    let place = check(state, project, queue, receive)?;
    Ok(Outcome::Reserved { messages: change(state, place, receive)? })
}

fn check(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    receive: &Receive,
) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    check_count(Counted::Reservations, receive.count.into(), RESERVE_COUNT_MAX.into())?;
    if let Some(timeout) = receive.timeout {
        check_time(Timed::MessageTimeout, timeout, Millis::ZERO, MESSAGE_TIMEOUT_MAX)?;
    }
    if let Some(id) = &receive.attempt {
        check_length(Named::ReceiveAttempt, id, MESSAGE_LABEL_BYTES_MAX)?;
    }
    state.queue(project, queue)
}

fn change(
    state: &mut State,
    mut place: Place,
    receive: &Receive,
) -> Result<Vec<ReservedMessage>, Fault> {
    let settings = &place.queue.row.settings;
    let is_fifo = settings.options.fifo;
    let may_end_at_once = receive.timeout.unwrap_or(settings.message_timeout) == Millis::ZERO;
    let holder = Holder::Receiver { takes_runs: is_fifo };
    let wish = Wish { count: receive.count, timeout: receive.timeout, delete: false, holder };
    let id = receive.attempt.as_deref().filter(|_| is_fifo);

    let repeated = id.map(|id| attempt::repeat(state, &place, id, &wish)).transpose()?.flatten();
    let is_new = repeated.is_none();
    let messages = match repeated {
        Some(messages) => messages,
        None => reserve::change(state, &mut place, &wish, Entry::END)?,
    };
    if let Some(id) = id.filter(|_| is_new) {
        attempt::remember(state, place.queue.row.store, id, &messages)?;
    }
    if may_end_at_once && !messages.is_empty() {
        for message in &messages {
            let (position, row) = state.known_message(place.queue.row.store, message.id)?;
            if reserve::deadline(state, &place.queue, &wish, &row).is_none() {
                depart::time_out(state, &mut place, position, row)?;
            }
        }
        state.save(&mut place);
    }
    Ok(messages)
}
