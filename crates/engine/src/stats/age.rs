//! Keeps the age of a queue's oldest ready message readable with one seek.
//!
//! Invariants: `ready_from` does not lag behind deleted index entries, whose tombstones a read would
//! have to scan; a message that returns to the front does not hide an older one behind it.

use bessemer_model::{ClusterVersion, Position};

use crate::fault::Fault;
use crate::state::{OpenQueue, State};
use crate::tables::message::MessageRow;

/// Call it after ready messages left the queue other than by a reserve. The caller saves the queue.
pub(crate) fn skip_removed(state: &mut State, queue: &mut OpenQueue) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V2) {
        let first = state.first_ready(queue)?;
        queue.row.ready_from = first.unwrap_or(Position(state.core.next_sequence));
    }
    Ok(())
}

/// Call it before a message whose delay has ended becomes ready. If it goes to the front, it takes
/// over the age of the message that was there. The caller saves the row.
pub(crate) fn inherit(
    state: &mut State,
    queue: &OpenQueue,
    position: Position,
    row: &mut MessageRow,
) -> Result<(), Fault> {
    // Any other message is at least as old as all those behind it.
    let Some(own) = row.details.available_at else { return Ok(()) };
    if let Some(front) = state.first_ready(queue)?.filter(|front| *front > position) {
        let since = state.message(queue.row.store, front)?.details.waits_since();
        row.details.available_at = Some(since.map_or(own, |since| since.min(own)));
    }
    Ok(())
}
