//! Dead letters: a message reserved too often moves to another queue instead of being reserved.
//!
//! Not here: the setting (`put.rs`). A reserve moves messages, and so does a queue worker's
//! permanent failure. Source: ironmq-v3.md 8.
//! Invariant: a moved message keeps id, body, priority and reserved count; it gets a new position
//! at the tail of the target, and the target's expiration from now on unless it never expires.

use bessemer_model::{
    ClusterVersion, DeadLetterOrigin, DeadLetterReason, Millis, Position, ProjectId, QueueName,
    QueueSettings,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::push::unique_id;
use crate::queue::arrive::{Arrival, arrive};
use crate::queue::defaults::Defaults;
use crate::queue::depart::depart;
use crate::queue::{kick, store};
use crate::state::{OpenProject, OpenQueue, Place, State};
use crate::stats::messages::{Event, count};
use crate::tables::message::MessageRow;

/// Whether the next reserve moves the message away.
pub(crate) fn is_dead(settings: &QueueSettings, row: &MessageRow) -> bool {
    let counted = row.reserved_count + u32::from(mutants::on(Mutant::DeadLetterTooEarly));
    settings.dead_letter.as_ref().is_some_and(|dead_letter| counted >= dead_letter.max_reservations)
}

/// Opens the target, making it as a default queue if it is missing. The caller saves it.
///
/// This may take the project over its number of queues: a reserve is never refused for it, and a
/// setting that names a missing queue was refused while the project was full.
pub(crate) fn open_target(
    state: &mut State,
    project: &mut OpenProject,
    name: &QueueName,
) -> Result<OpenQueue, Fault> {
    match state.find_queue(project, name)? {
        Some(queue) => {
            state.budget.charge_queue(&queue.row.settings);
            Ok(queue)
        }
        None => {
            let settings = Defaults::of_engine(state).settings();
            Ok(store::make_queue(state, project, name.clone(), settings))
        }
    }
}

/// Moves a message of `place` to the tail of `target`. The caller saves both.
pub(crate) fn move_message(
    state: &mut State,
    place: &mut Place,
    target: &mut OpenQueue,
    position: Position,
    mut row: MessageRow,
    reason: DeadLetterReason,
) -> Result<(), Fault> {
    assert!(place.queue.row.store != target.row.store, "a queue is never its own target");
    count(state, place, Event::DeadLettered);
    let id = &place.project.id;
    depart(state, id, &mut place.queue, position, &row)?;
    // The report of a failed push keeps naming the push queue, to which a redrive returns it.
    if state.is_at_least(ClusterVersion::V2) && row.details.original_bytes.is_none() {
        let queue = place.queue.name.clone();
        row.details.dead_letter =
            Some(Box::new(DeadLetterOrigin { queue, at: state.now(), reason }));
    }
    row.details.attempt = None;
    row.details.push_nonce = unique_id::nonce(state, target);
    rejoin(state, id, target, position, row)
}

/// Ends the reservation `generation` of a message that must not be delivered again. It is
/// dead-lettered, or buried if the queue has no dead-letter queue. The caller saves the place.
pub(crate) fn set_aside(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: MessageRow,
    generation: u64,
) -> Result<(), Fault> {
    let Some(dead_letter) = &place.queue.row.settings.dead_letter else {
        return kick::bury(state, place, position, row, generation);
    };
    let mut target = open_target(state, &mut place.project, &dead_letter.queue)?;
    move_message(state, place, &mut target, position, row, DeadLetterReason::NoRetry)?;
    state.save_queue(&place.project, &mut target);
    Ok(())
}

/// Puts a message that departed from `position` at the tail of `target`. The caller saves it.
pub(crate) fn rejoin(
    state: &mut State,
    id: &ProjectId,
    target: &mut OpenQueue,
    position: Position,
    row: MessageRow,
) -> Result<(), Fault> {
    let arrival = Arrival {
        id: row.id,
        position: Position(state.core.next_sequence),
        body_bytes: row.body_bytes,
        delay: Millis::ZERO,
        life: if row.details.never_expires {
            Millis::NEVER
        } else {
            target.row.settings.message_life()
        },
        ordering_key: row.ordering_key,
        reserved_count: row.reserved_count,
        moved_from: Some(position),
        details: row.details,
    };
    state.core.next_sequence += 1;
    arrive(state, id, target, arrival)
}
