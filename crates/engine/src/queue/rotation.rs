//! Rotation: a returned message goes behind the ready messages of its priority, so that one that
//! always fails cannot starve the others. From cluster version 3.
//!
//! It goes behind the youngest message that has been ready, not to the end of the queue, so it need
//! not wait for the whole backlog of other ordering keys.
//! Invariants: a message keeps its position, and its place in its ordering key; messages that are
//! not rotated keep their order; the ranks of one priority ascend with their turns.

use bessemer_model::{ClusterVersion, Position, StoreId};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::message::{MessageRow, Turn};
use crate::tables::number_at;
use crate::tables::queue::QueueRow;

/// Orders the ready messages of one queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    priority: u64,
    /// The position that it was rotated behind, or else its own.
    behind: Position,
    /// 0 if it is not rotated.
    turn: u64,
    pub position: Position,
}

impl Rank {
    /// Of a message with this priority and position that is not rotated.
    pub fn in_place(Entry { order, position }: Entry) -> Rank {
        Rank { priority: order, behind: position, turn: 0, position }
    }

    /// Of the message that an entry of `Sorted::Turn` names.
    pub fn read(rows: &dyn KvRead, store: StoreId, entry: Entry) -> Result<Rank, Fault> {
        let key = entry.key(store, Sorted::Turn);
        let value = rows
            .get(Table::Index, &key)?
            .ok_or_else(|| Fault::corrupt("a counted turn is missing", &key))?;
        Ok(Rank {
            priority: entry.order,
            behind: Position(number_at(&value, 0)?),
            turn: entry.position.0,
            position: Position(number_at(&value, 8)?),
        })
    }

    /// Its priority and position, by which the first messages of several queues compete.
    pub fn entry(self) -> Entry {
        Entry { order: self.priority, position: self.position }
    }
}

/// Whether the message is rotated when it becomes ready.
pub(crate) fn applies(state: &State, queue: &QueueRow, row: &MessageRow) -> bool {
    let options = &queue.settings.options;
    let is_sqs_group = options.fifo
        && row.details.received_at.is_some()
        && !mutants::on(Mutant::ReturnedGroupStaysFirst);
    row.details.is_returned
        && (options.rotate_returned || is_sqs_group)
        && state.is_at_least(ClusterVersion::V3)
}

/// Call it for every message that becomes ready. Returns whether it was rotated, and is therefore
/// indexed. The caller saves the message and the queue.
pub(crate) fn enter(
    state: &mut State,
    queue: &mut QueueRow,
    position: Position,
    row: &mut MessageRow,
) -> bool {
    let options = &queue.settings.options;
    let can_rotate =
        (options.fifo || options.rotate_returned) && state.is_at_least(ClusterVersion::V3);
    // After an upgrade or a change of the setting, any stored message may be ready.
    let youngest = Position(state.core.next_sequence - 1);
    let back = queue.flow.rotation.back.unwrap_or(youngest).max(position);
    queue.flow.rotation.back = can_rotate.then_some(back);
    if !applies(state, queue, row) {
        return false;
    }
    queue.flow.rotation.last_turn += 1;
    let waits_since = row.details.waits_since().unwrap_or_default();
    let turn = Turn { number: queue.flow.rotation.last_turn, waits_since };
    row.details.turn = Some(turn);
    let values = [[back.0.to_be_bytes(), position.0.to_be_bytes()].concat(), Vec::new()];
    for ((index, entry), value) in entries(row, position, turn).into_iter().zip(values) {
        state.insert_sorted_with(queue, index, entry, value);
    }
    true
}

/// The index entries of a rotated message.
pub(crate) fn entries(row: &MessageRow, position: Position, turn: Turn) -> [(Sorted, Entry); 2] {
    let priority = row.details.priority.0.into();
    [
        (Sorted::Turn, Entry { order: priority, position: Position(turn.number) }),
        (Sorted::TurnAge, Entry { order: turn.waits_since.0, position }),
    ]
}
