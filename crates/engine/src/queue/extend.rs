//! Extend: moves the deadline of a reservation, and changes nothing else.
//!
//! Not here: the checks, which are those of a touch (`touch.rs`).
//! Invariant: the reservation id and the delivery count stay, so extending never dead-letters.

use bessemer_model::{Outcome, ProjectId, QueueName};

use crate::fault::Refusal;
use crate::queue::touch::{Touch, check, move_deadline};
use crate::state::State;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    extend: &Touch,
) -> Result<Outcome, Refusal> {
    let mut held = check(state, project, queue, extend)?;
    move_deadline(state, &mut held);
    state.save_message(held.place.queue.row.store, held.position, &held.row);
    Ok(Outcome::Extended)
}
