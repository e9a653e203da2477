//! The end of a task that was made of a message: the message is acknowledged, or comes back.
//!
//! Not here: how it became a task (`runner/assign_messages.rs`).
//! Invariants: task and reservation end in one entry; only the reservation under which the task was made
//! counts, so what its worker has acknowledged or given back by itself, and what was cleared, stays so.

use bessemer_model::limits::{MESSAGE_RETRY_DELAY_MAX, MESSAGE_RETRY_DELAY_MIN};
use bessemer_model::{Millis, OrderingKey, Position};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::queue::dead_letter::is_dead;
use crate::queue::depart::{acknowledge, give_back};
use crate::state::{Place, State};
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::source::Source;

/// The task did its work.
pub(crate) fn complete(state: &mut State, source: &Source) -> Result<(), Fault> {
    let Some((mut place, position, row)) = find(state, source)? else { return Ok(()) };
    if holds(source, &row) || mutants::on(Mutant::AnothersMessageAcked) {
        acknowledge(state, &mut place, position, &row)?;
        state.save(&mut place);
    }
    Ok(())
}

/// It did not: the message comes back to its place after a while.
pub(crate) fn fail(state: &mut State, source: &Source, retry_delay: Millis) -> Result<(), Fault> {
    let Some((mut place, position, row)) = find(state, source)? else { return Ok(()) };
    if holds(source, &row) {
        let delay = delay(retry_delay, row.reserved_count);
        give_back(state, &mut place, position, row, delay)?;
        state.save(&mut place);
    }
    Ok(())
}

/// Where a task's message stands before the task ends. The default is for one that is gone.
#[derive(Default)]
pub(crate) struct Fate {
    /// The worker released it, so it is another task's.
    pub is_given_up: bool,
    /// If this task fails, another one is created from it.
    pub comes_back: bool,
    pub ordering_key: Option<OrderingKey>,
}

pub(crate) fn fate(state: &State, source: &Source) -> Result<Fate, Fault> {
    let Some((place, _, row)) = find(state, source)? else { return Ok(Fate::default()) };
    Ok(Fate {
        is_given_up: !holds(source, &row),
        comes_back: !is_dead(&place.queue.row.settings, &row) && row.expires_at > state.now(),
        ordering_key: row.ordering_key,
    })
}

/// The message, wherever it is in its queue.
fn find(state: &State, source: &Source) -> Result<Option<(Place, Position, MessageRow)>, Fault> {
    let Some(place) = state.place_of(source.store)? else { return Ok(None) };
    let found = state.find_message(source.store, source.message)?;
    Ok(found.map(|(position, row)| (place, position, row)))
}

fn holds(source: &Source, row: &MessageRow) -> bool {
    matches!(row.state, MessageState::Reserved { generation, .. } if generation == source.generation)
}

/// The code's own, or one that doubles each time.
fn delay(retry_delay: Millis, reserved_count: u32) -> Millis {
    if retry_delay > Millis::ZERO {
        return retry_delay;
    }
    let doubled = MESSAGE_RETRY_DELAY_MIN.0 << reserved_count.saturating_sub(1).min(16);
    Millis(doubled).min(MESSAGE_RETRY_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_fails_again_and_again_waits_longer() {
        let seconds = |count| delay(Millis::ZERO, count).0 / 1_000;
        assert_eq!([1, 2, 3, 6, 7, 8, u32::MAX].map(seconds), [1, 2, 4, 32, 60, 60, 60]);
        assert_eq!(delay(Millis(5), 9), Millis(5));
    }
}
