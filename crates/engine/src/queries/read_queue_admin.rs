//! Reads of a queue's annotations and its move tasks.
//!
//! Not here: how fresh the view is, and who may read.

use bessemer_model::{MoveTask, ProjectId, QueueAnnotations, QueueName, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::list;
use crate::project::lookup::find_project;
use crate::queries::read::text_after;
use crate::tables::prefixes::index;
use crate::tables::{annotations, end_of, moves, number_at, queue};

/// The number of the project, if it has the queue.
fn owner(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<u64, Rejection>, Fault> {
    let Some(row) = find_project(view, project)? else {
        return Ok(Err(Rejection::ProjectMissing { project: project.clone() }));
    };
    let found = view.get(Table::Row, &queue::key(row.number, queue))?;
    Ok(found.map(|_| row.number).ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() }))
}

/// Rejects: `ProjectMissing`, `QueueMissing`.
pub fn queue_annotations(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<QueueAnnotations, Rejection>, Fault> {
    match owner(view, project, queue)? {
        Ok(number) => annotations::find(view, number, queue).map(Ok),
        Err(rejection) => Ok(Err(rejection)),
    }
}

/// The move tasks of a source queue, newest first; at most `MOVE_TASKS_KEPT`.
/// Rejects: `ProjectMissing`, `QueueMissing`.
pub fn move_tasks(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<Vec<MoveTask>, Rejection>, Fault> {
    match owner(view, project, queue)? {
        Ok(number) => Ok(Ok(moves::find(view, number, queue)?.tasks)),
        Err(rejection) => Ok(Err(rejection)),
    }
}

/// The running move tasks of all live projects of the group: at most one per queue.
pub fn running_moves(view: &dyn KvRead) -> Result<Vec<(ProjectId, MoveTask)>, Fault> {
    let (prefix, mut running) = (index::RUNNING_MOVE, Vec::new());
    for (key, value) in list(view, Table::Index, &prefix, &end_of(&prefix), usize::MAX)? {
        let (number, source) = (number_at(&key, 1)?, QueueName::new(text_after(&key, 9)?));
        let project = ProjectId::new(text_after(&value, 0)?);
        // The rows of a deleted project stay until they are swept.
        if find_project(view, &project)?.is_some_and(|row| row.number == number) {
            let task = moves::find(view, number, &source)?.running().cloned();
            running.extend(task.map(|task| (project, task)));
        }
    }
    Ok(running)
}
