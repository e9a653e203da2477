//! A project's tasks that runners hold, found without reading its backlog or its history.

use bessemer_model::{ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::queries::read_work::{self, TaskView};
use crate::tables::number_at;
use crate::tables::prefixes::index;

/// Up to `count` held tasks older than `after` that `wanted` accepts, newest first. The runners'
/// slots and the sizes of their batches bound the work.
pub fn list_held_tasks(
    view: &dyn KvRead,
    project: &ProjectId,
    wanted: &dyn Fn(&TaskView) -> bool,
    after: Option<TaskId>,
    count: usize,
) -> Result<Vec<TaskView>, Fault> {
    let mut ids = Vec::new();
    each(
        view,
        Table::Index,
        index::RUNNER_TASK.bytes(),
        &Page::first(usize::MAX),
        &mut |key, _| {
            ids.push(number_at(key, key.len().saturating_sub(8)));
        },
    )?;
    let mut ids = ids.into_iter().collect::<Result<Vec<u64>, Fault>>()?;
    for id in ids.clone() {
        let row = read_work::task_of(view, project, TaskId(id))?;
        ids.extend(row.iter().flat_map(|row| row.followers()).map(|follower| follower.0));
    }
    ids.retain(|id| after.is_none_or(|after| *id < after.0));
    ids.sort_unstable();
    let mut found = Vec::new();
    for id in ids.into_iter().rev() {
        if found.len() >= count {
            break;
        }
        found.extend(read_work::task(view, project, TaskId(id))?.filter(wanted));
    }
    Ok(found)
}
