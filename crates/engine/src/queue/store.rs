//! Stores: a queue begins one when it is made or cleared, and the old one ends.
//!
//! Not here: the removal of an ended store's rows (`group/sweep.rs`).

use bessemer_model::{ClusterVersion, Effect, Position, QueueName, QueueSettings, StoreId};
use bessemer_seam::kv::Table;

use crate::queue::{annotations, pause};
use crate::state::{OpenProject, OpenQueue, State};
use crate::tables::garbage::{self, StoreGarbage};
use crate::tables::queue::{self, QueueRow, StoreOwner};
use crate::tables::{self, moves};

/// Makes an empty queue and counts it. The caller saves queue and project.
pub(crate) fn make_queue(
    state: &mut State,
    project: &mut OpenProject,
    name: QueueName,
    settings: QueueSettings,
) -> OpenQueue {
    project.row.usage.queues += 1;
    let store = begin(state, project, &name);
    let created = annotations::fresh(state);
    annotations::save(state, project.row.number, &name, &created);
    OpenQueue { name, row: Box::new(QueueRow::new(store, settings)), run: None }
}

/// Rows that `delete_named_rows` deletes.
pub(crate) fn named_rows(state: &State) -> usize {
    if state.is_at_least(ClusterVersion::V2) {
        3 + usize::from(state.is_at_least(ClusterVersion::V3))
    } else {
        0
    }
}

/// Deletes the annotations, move tasks and consumers of a deleted queue. They outlive a store, so
/// they are kept under the queue's name.
pub(crate) fn delete_named_rows(state: &mut State, number: u64, name: &QueueName) {
    if state.is_at_least(ClusterVersion::V2) {
        state.rows.delete(Table::Row, tables::annotations::key(number, name));
        state.rows.delete(Table::Row, moves::key(number, name));
        state.rows.delete(Table::Index, moves::running_key(number, name));
    }
    if state.is_at_least(ClusterVersion::V3) {
        state.rows.delete(Table::Row, tables::activity::consumers_key(number, name));
    }
}

/// Begins a new store for a queue.
pub(crate) fn begin(state: &mut State, project: &OpenProject, queue: &QueueName) -> StoreId {
    let store = StoreId(state.core.next_store);
    state.core.next_store += 1;
    let owner = StoreOwner {
        number: project.row.number,
        project: project.id.clone(),
        queue: queue.clone(),
    };
    state.rows.insert(Table::Row, queue::store_key(store), owner.encode());
    store
}

/// Ends a store. Its timers find nobody from now on; its rows wait for `Sweep`.
pub(crate) fn end(state: &mut State, row: &QueueRow) {
    end_with(state, row, 0);
}

/// Ends the last store of a deleted queue. Its history is swept with it.
pub(crate) fn end_queue(state: &mut State, row: &QueueRow) {
    end_with(state, row, row.rings.id);
}

fn end_with(state: &mut State, row: &QueueRow, rings: u64) {
    let store = row.store;
    state.rows.delete(Table::Row, queue::store_key(store));
    state.forget_store(store);
    pause::cancel_timer(state, row);
    // A message takes all its rows with it, so an empty store of a pull queue has none.
    let is_push = row.settings.push.is_some();
    let has_rows = row.size > 0 || is_push;
    if has_rows || rings != 0 {
        // The sweep of an empty store must not scan the tombstones of its messages.
        let cursor = Position(if has_rows { 0 } else { state.core.next_sequence });
        let garbage = StoreGarbage { cursor, is_push, rings };
        state.rows.insert(Table::Row, garbage::store_key(store), garbage.encode());
        state.core.garbage_stores += 1;
        state.core.garbage_from = state.core.garbage_from.min(store);
        state.effects.add(Effect::GarbageLeft);
    }
}
