//! Remembers a deduplication id for `DEDUPLICATION_WINDOW`.
//!
//! Ids belong to a store, so clearing or deleting the queue hides them at once. Their rows need no
//! sweep: each is removed by its timer, and counts towards `Usage::short_keys` until then.

use bessemer_model::MessageId;
use bessemer_model::limits::{DEDUPLICATION_WINDOW, SHORT_KEYS_MAX};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::{OpenProject, OpenQueue, State};
use crate::tables::deduplication::{DeduplicationRow, Key};
use crate::tables::read;
use crate::tables::timer::Timer;

/// The first message that had the id, if it is still remembered.
pub(crate) fn find(state: &State, key: &Key) -> Result<Option<MessageId>, Fault> {
    Ok(find_row(state, key)?.map(|row| row.message))
}

fn find_row(state: &State, key: &Key) -> Result<Option<DeduplicationRow>, Fault> {
    read(&state.rows, Table::Row, &key.bytes(), DeduplicationRow::decode)
}

/// Whether the project may remember `count` more ids.
pub(crate) fn has_room(project: &OpenProject, count: usize) -> bool {
    count == 0 || project.row.usage.short_keys + count as u64 <= SHORT_KEYS_MAX
}

/// Stores an id that `find` does not know. The caller saves project and queue.
pub(crate) fn remember(
    state: &mut State,
    project: &mut OpenProject,
    queue: &mut OpenQueue,
    key: Key,
    message: MessageId,
) {
    let row = DeduplicationRow { message, project: project.id.clone(), number: project.row.number };
    state.rows.insert(Table::Row, key.bytes(), row.encode());
    let due = state.now().after(DEDUPLICATION_WINDOW);
    state.insert_timer(&Timer::Forget { due, key }, Vec::new());
    project.row.usage.short_keys += 1;
    queue.row.has_deduplication_ids = true;
}

/// Settles a `Timer::Forget`.
pub(crate) fn forget(state: &mut State, timer: &Timer, key: &Key) -> Result<(), Fault> {
    state.remove_timer(timer);
    let row = find_row(state, key)?
        .ok_or_else(|| Fault::corrupt("a timer names a missing deduplication id", key.bytes()))?;
    state.rows.delete(Table::Row, key.bytes());
    let project = state.find_project(&row.project)?;
    if let Some(mut project) = project.filter(|project| project.row.number == row.number) {
        project.row.usage.short_keys -= 1;
        state.save_project(&project);
    }
    Ok(())
}
