//! Keeps the age of a queue's oldest ready message readable with one seek.
//!
//! Invariants: `ready_from` does not lag behind deleted index entries, whose tombstones a read would
//! have to scan; a message whose delay ends does not hide an older ready one behind it;
//! `old_parked` names a message in the state `Parked`.

use bessemer_model::{ClusterVersion, OrderingKey, Position};

use crate::fault::Fault;
use crate::queue::{ordering, placement};
use crate::state::{OpenQueue, State};
use crate::tables::flow::Sorted;
use crate::tables::message::{MessageRow, MessageState};

/// Call it after ready messages left the queue other than by a reserve. The caller saves the queue.
pub(crate) fn skip_removed(state: &mut State, queue: &mut OpenQueue) -> Result<(), Fault> {
    if state.is_at_least(ClusterVersion::V2) {
        let first = state.first_ready(queue)?;
        queue.row.ready_from = first.unwrap_or(Position(state.core.next_sequence));
    }
    Ok(())
}

/// Call it before a delayed or buried message becomes ready. It takes over the age of the next
/// ready message of its priority, if that is older. The caller saves the row.
pub(crate) fn inherit(
    state: &mut State,
    queue: &OpenQueue,
    position: Position,
    row: &mut MessageRow,
) -> Result<(), Fault> {
    // Any other message is at least as old as all those behind it.
    let Some(own) = row.details.available_at else { return Ok(()) };
    let next = match placement::prioritized(row, position) {
        None => state.next_ready(queue, position)?,
        Some(entry) => {
            state.next_sorted(&queue.row, Sorted::Priority, entry)?.map(|next| next.position)
        }
    };
    if let Some(next) = next {
        let since = state.message(queue.row.store, next)?.details.waits_since();
        row.details.available_at = Some(since.map_or(own, |since| since.min(own)));
    }
    Ok(())
}

/// Call it before a message is kicked or reserved by id. The time that it was buried does not
/// count, nor does the rest of its delay. The caller saves the row.
pub(crate) fn restart(state: &State, row: &mut MessageRow) {
    let is_buried = matches!(row.state, MessageState::Buried { .. });
    if is_buried || row.details.available_at > Some(state.now()) {
        row.details.available_at = Some(state.now());
    }
}

/// The message now waits behind an older one of its key. The caller saves the queue.
pub(crate) fn parked(state: &State, queue: &mut OpenQueue, position: Position) {
    if state.is_at_least(ClusterVersion::V2) {
        queue.row.old_parked.offer(position);
    }
}

/// The message at `left` is no longer of its key's line, and `head` has taken its place if there is
/// one. Reads nothing unless a message was parked. The caller saves the queue.
pub(crate) fn line_changed(
    state: &mut State,
    queue: &mut OpenQueue,
    key: &OrderingKey,
    left: Position,
    head: Option<Position>,
) -> Result<(), Fault> {
    let (store, unparked) = (queue.row.store, head.unwrap_or(left));
    let has_changed = queue.row.old_parked.withdraw(unparked) || head.is_some();
    if has_changed
        && state.is_at_least(ClusterVersion::V2)
        && queue.row.old_parked.yields_to(unparked)
        && let Some(next) = ordering::behind(state, store, key, unparked)?
        && state.message(store, next)?.state == MessageState::Parked
    {
        queue.row.old_parked.offer(next);
    }
    Ok(())
}
