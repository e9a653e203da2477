//! Extend: moves the deadline of a reservation, and changes nothing else.
//!
//! Not here: the checks, which are those of a touch (`touch.rs`).
//! Invariant: the reservation id and the delivery count stay, so extending never dead-letters.

use bessemer_model::{Outcome, ProjectId, QueueName};

use crate::fault::Refusal;
use crate::push;
use crate::queue::touch::{Touch, check, move_deadline, open};
use crate::state::State;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    extend: &Touch,
) -> Result<Outcome, Refusal> {
    let place = open(state, project, queue, extend)?;
    if place.queue.row.settings.push.is_some() {
        push::ack::extend(state, place, extend)?;
        return Ok(Outcome::Extended);
    }
    let mut held = check(state, place, extend)?;
    move_deadline(state, &mut held);
    state.save_message(held.place.queue.row.store, held.position, &held.row);
    Ok(Outcome::Extended)
}
