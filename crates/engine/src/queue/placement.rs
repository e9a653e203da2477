//! Where a message is kept in each state: its index entry, its timer and its queue's counter.
//!
//! Not here: why its state changes. Callers save the message and the queue.
//! Invariants: ready messages are handed out by `Rank`; only the oldest message of an ordering key
//! is ever ready; a message with the default priority uses the index `R` alone, unless it is rotated.

use bessemer_model::{ClusterVersion, Millis, Position, Priority, ProjectId};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::queue::depart::never_lapse;
use crate::queue::rotation::{self, Rank};
use crate::queue::{attempt, ordering};
use crate::state::{OpenQueue, State};
use crate::stats::age;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::queue::QueueRow;
use crate::tables::timer::Timer;

/// The front of a queue's ready messages.
#[derive(Clone, Copy)]
pub(crate) struct Next {
    /// The one that a reserve takes first, with its priority.
    pub best: Option<Entry>,
    /// The oldest one in the index `R`.
    pub plain: Option<Position>,
}

impl Next {
    pub fn new(
        rows: &dyn KvRead,
        queue: &QueueRow,
        plain: Option<Position>,
    ) -> Result<Next, Fault> {
        let entry = plain.map(|position| Entry { order: Priority::DEFAULT.0.into(), position });
        let in_place = entry.into_iter().chain(queue.flow.prioritized.first).map(Rank::in_place);
        let turn = queue.flow.rotation.turns.first;
        let rotated = turn.map(|turn| Rank::read(rows, queue.store, turn)).transpose()?;
        Ok(Next { best: in_place.chain(rotated).min().map(Rank::entry), plain })
    }
}

/// Ignores a pause.
pub(crate) fn next(state: &mut State, queue: &OpenQueue) -> Result<Next, Fault> {
    let sorted = queue.row.flow.sorted_ready();
    let has_no_plain = sorted > 0 && sorted == queue.row.unsent();
    let plain = if has_no_plain { None } else { state.first_ready(queue)? };
    Next::new(&state.rows, &queue.row, plain)
}

/// The entry of a ready message in the priority index; `None` with the default priority.
pub(crate) fn prioritized(row: &MessageRow, position: Position) -> Option<Entry> {
    let priority = row.details.priority;
    let is_indexed = priority != Priority::DEFAULT && !mutants::on(Mutant::PriorityIgnored);
    is_indexed.then_some(Entry { order: priority.0.into(), position })
}

/// Adds a message in the state `Ready` to its index, and wakes waiters. Changes the row only of a
/// returned message.
pub(crate) fn put_ready(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    position: Position,
    row: &mut MessageRow,
) {
    if !rotation::enter(state, &mut queue.row, position, row) {
        let Some(entry) = prioritized(row, position) else {
            return state.put_ready(project, queue, position);
        };
        state.insert_sorted(&mut queue.row, Sorted::Priority, entry);
    }
    queue.row.flow.urgent += u64::from(row.details.priority.is_urgent());
    state.tell_ready(project, queue);
}

/// Makes a detached message ready, or parks it if an older one of its ordering key exists.
pub(crate) fn free(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    position: Position,
    row: &mut MessageRow,
) -> Result<(), Fault> {
    if ordering::is_blocked(&state.rows, queue.row.store, position, row)? {
        row.state = MessageState::Parked;
        age::parked(state, queue, position);
    } else {
        row.state = MessageState::Ready;
        put_ready(state, project, queue, position, row);
    }
    Ok(())
}

/// Ends the delay or the burial of a message, and saves it.
pub(crate) fn wake(
    state: &mut State,
    project: &ProjectId,
    queue: &mut OpenQueue,
    position: Position,
    mut row: MessageRow,
) -> Result<(), Fault> {
    detach(state, &mut queue.row, position, &row)?;
    if !rotation::applies(state, &queue.row, &row)
        && !ordering::is_blocked(&state.rows, queue.row.store, position, &row)?
    {
        age::inherit(state, queue, position, &mut row)?;
    }
    free(state, project, queue, position, &mut row)?;
    state.save_message(queue.row.store, position, &row);
    Ok(())
}

/// Counts a message in the state `Delayed`, and adds its timer and its index entry.
pub(crate) fn put_delayed(
    state: &mut State,
    queue: &mut QueueRow,
    position: Position,
    until: Millis,
) {
    queue.delayed += 1;
    state.insert_timer(&Timer::Delay { due: until, store: queue.store, position }, Vec::new());
    if state.is_at_least(ClusterVersion::V2) {
        state.insert_sorted(queue, Sorted::Delay, Entry { order: until.0, position });
    }
}

/// Takes a message out of the index, the timer and the counter of its present state. It keeps its
/// place in its ordering key.
pub(crate) fn detach(
    state: &mut State,
    queue: &mut QueueRow,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    let store = queue.store;
    match row.state {
        MessageState::Ready => match (row.details.turn, prioritized(row, position)) {
            (Some(turn), _) => {
                for (index, entry) in rotation::entries(row, position, turn) {
                    state.remove_sorted(queue, index, entry)?;
                }
                queue.flow.urgent -= u64::from(row.details.priority.is_urgent());
            }
            (None, None) => state.remove_ready(store, position),
            (None, Some(entry)) => {
                state.remove_sorted(queue, Sorted::Priority, entry)?;
                queue.flow.urgent -= u64::from(row.details.priority.is_urgent());
            }
        },
        MessageState::Parked => {} // In no index but that of its key.
        MessageState::Delayed { until } => {
            state.remove_timer(&Timer::Delay { due: until, store, position });
            let entry = Entry { order: until.0, position };
            if is_delay_indexed(&state.rows, queue, entry)? {
                state.remove_sorted(queue, Sorted::Delay, entry)?;
            }
            queue.delayed -= 1;
        }
        MessageState::Reserved { until, .. } => {
            queue.reserved -= 1;
            never_lapse(state, until, store, position);
            attempt::forget(state, store, position, row)?;
        }
        MessageState::Buried { number } => {
            state.remove_sorted(queue, Sorted::Burial, Entry { order: number, position })?;
        }
        MessageState::Pushing { .. } => queue.reserved -= 1,
        MessageState::Failed => {
            queue.push.failed -= 1;
            queue.push.kept -= u64::from(row.is_kept());
        }
    }
    Ok(())
}

/// A message that was delayed at cluster version 1 has no entry.
fn is_delay_indexed(rows: &dyn KvRead, queue: &QueueRow, entry: Entry) -> Result<bool, Fault> {
    Ok(match queue.flow.delayed.count {
        0 => false,
        count if count == queue.delayed => true,
        _ => rows.get(Table::Index, &entry.key(queue.store, Sorted::Delay))?.is_some(),
    })
}
