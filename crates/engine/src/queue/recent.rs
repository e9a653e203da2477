//! Remembers an id of a queue, with a value, for `DEDUPLICATION_WINDOW`.
//!
//! Ids belong to a store, so clearing or deleting the queue hides them at once. Their rows need no
//! sweep: each is removed by its timer, and counts towards `Usage::short_keys` until then.

use bessemer_model::limits::{DEDUPLICATION_WINDOW, SHORT_KEYS_MAX};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::{OpenProject, OpenQueue, State};
use crate::tables::read;
pub(crate) use crate::tables::recent::Key;
use crate::tables::recent::RecentRow;
use crate::tables::timer::Timer;

/// The value that is remembered under `key`.
pub(crate) fn find(state: &State, key: &Key) -> Result<Option<Vec<u8>>, Fault> {
    Ok(find_row(state, key)?.map(|row| row.value))
}

fn find_row(state: &State, key: &Key) -> Result<Option<RecentRow>, Fault> {
    read(&state.rows, Table::Row, &key.bytes(), RecentRow::decode)
}

/// Whether the project may remember `count` more ids.
pub(crate) fn has_room(project: &OpenProject, count: u64) -> bool {
    project.row.usage.short_keys + count <= SHORT_KEYS_MAX
}

/// Replaces an earlier value and restarts its window. The caller saves project and queue.
pub(crate) fn remember(
    state: &mut State,
    project: &mut OpenProject,
    queue: &mut OpenQueue,
    key: Key,
    value: Vec<u8>,
) -> Result<(), Fault> {
    match find_row(state, &key)? {
        Some(earlier) => state.remove_timer(&Timer::Forget { due: earlier.due, key }),
        None => project.row.usage.short_keys += 1,
    }
    let due = state.now().after(DEDUPLICATION_WINDOW);
    let row = RecentRow { due, project: project.id.clone(), number: project.row.number, value };
    state.rows.put(Table::Row, key.bytes(), row.encode());
    state.insert_timer(&Timer::Forget { due, key }, Vec::new());
    queue.row.has_recent_ids = true;
    Ok(())
}

/// Settles a `Timer::Forget`.
pub(crate) fn forget(state: &mut State, timer: &Timer, key: &Key) -> Result<(), Fault> {
    state.remove_timer(timer);
    let row = find_row(state, key)?
        .ok_or_else(|| Fault::corrupt("a timer names a missing recent id", key.bytes()))?;
    state.rows.delete(Table::Row, key.bytes());
    let project = state.find_project(&row.project)?;
    if let Some(mut project) = project.filter(|project| project.row.number == row.number) {
        project.row.usage.short_keys -= 1;
        state.save_project(&project);
    }
    Ok(())
}
