//! Bury and kick: a message is set aside, and buried or delayed messages are made ready.
//!
//! Not here: who may bury (`change.rs`).
//! Invariants: a message keeps its position, and its place in its ordering key; one that is kicked
//! behind an older one of its key is parked; a buried message does not expire, and has at least the
//! queue's full expiration ahead when it returns.

use bessemer_model::limits::KICK_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{KickFrom, Outcome, Position, ProjectId, QueueName};

use crate::fault::{Fault, Refusal};
use crate::queue::{check_count, expiry, placement};
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::message::{MessageRow, MessageState};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    count_max: u32,
    from: Option<KickFrom>,
) -> Result<Outcome, Refusal> {
    let project = state.project(project)?;
    check_count(Counted::Kicks, count_max.into(), KICK_COUNT_MAX.into())?;
    let mut place = state.queue(project, queue)?;

    let has_buried = place.queue.row.flow.buried.count > 0;
    let from = from.unwrap_or(if has_buried { KickFrom::Buried } else { KickFrom::Delayed });
    let index = match from {
        KickFrom::Buried => Sorted::Burial,
        KickFrom::Delayed => Sorted::Delay,
    };
    let mut count = 0;
    while count < count_max
        && let Some(Entry { position, .. }) = place.queue.row.flow.front(index).first
    {
        let row = state.message(place.queue.row.store, position)?;
        kick(state, &mut place, position, row)?;
        count += 1;
    }
    if count > 0 {
        state.save(&mut place);
    }
    Ok(Outcome::Kicked { count, from })
}

/// Frees a buried or delayed message. The caller saves the place.
pub(super) fn kick(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
) -> Result<(), Fault> {
    if matches!(row.state, MessageState::Buried { .. }) {
        expiry::renew(state, &mut place.queue, position, &mut row)?;
    }
    age::restart(state, &mut row);
    row.details.counts.kicks = row.details.counts.kicks.saturating_add(1);
    placement::wake(state, &place.project.id, &mut place.queue, position, row)
}

/// Buries a message that is reserved under `generation`. The caller saves the place.
pub(super) fn bury(
    state: &mut State,
    place: &mut Place,
    position: Position,
    mut row: MessageRow,
    generation: u64,
) -> Result<(), Fault> {
    let queue = &mut place.queue.row;
    placement::detach(state, queue, position, &row)?;
    queue.flow.burials += 1;
    let number = queue.flow.burials;
    state.insert_sorted(queue, Sorted::Burial, Entry { order: number, position });
    row.state = MessageState::Buried { number };
    let details = &mut row.details;
    details.counts.buries = details.counts.buries.saturating_add(1);
    (details.attempt, details.last_generation) = (None, Some(generation));
    (details.is_returned, details.failing_since) = (true, None);
    state.save_message(queue.store, position, &row);
    Ok(())
}
