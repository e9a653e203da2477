//! What the export of spans needs from the engine. The spans themselves are derived from a task's
//! attempts, so they add no state.

use bessemer_model::work::TaskState;
use bessemer_model::{Effect, MessageId, Millis, StoreId, TaskId};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::task::TaskRow;

/// Call it once when an attempt ends, or a task that waits; `row` still has its previous state.
pub(crate) fn ended(state: &mut State, task: TaskId, row: &TaskRow) {
    if row.trace.as_ref().is_some_and(|trace| trace.is_sampled()) {
        let is_waiting = matches!(row.state, TaskState::Delayed { .. } | TaskState::Waiting);
        let attempt = row.attempt() + u32::from(is_waiting);
        state.effects.add(Effect::SpansEnded { task, attempt, node: state.proposer });
    }
}

/// When a message that a queue worker has just reserved was posted, on its first delivery.
pub(crate) fn queued_at(
    state: &State,
    store: StoreId,
    message: MessageId,
) -> Result<Option<Millis>, Fault> {
    let row = state.find_message(store, message)?.map(|(_, row)| row);
    Ok(row.filter(|row| row.reserved_count == 1).and_then(|row| row.details.posted_at))
}
