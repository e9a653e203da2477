//! The unresolved failures among the tasks and groups that a task started.

use bessemer_model::TaskId;
use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::work::task_group::{GroupState, TaskGroupId};
use bessemer_seam::kv::{KvRead, Table};

use super::walk::has_error;
use crate::fault::Fault;
use crate::queries::read_task_groups::GroupRow;
use crate::queries::read_work::{TaskView, task_view};
use crate::tables::lineage::Child;
use crate::tables::read;
use crate::tables::task::{self, HandedTo, TaskRow};
use crate::task_group::lookup::with_id;

/// The latest try of each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailedChildren {
    pub tasks: Vec<TaskView>,
    /// The group itself, a member or the callback has failed.
    pub groups: Vec<GroupRow>,
}

/// Reads only the children that the task's row lists. Empty if the task is missing.
pub fn failed_children(view: &dyn KvRead, parent: TaskId) -> Result<FailedChildren, Fault> {
    let mut found = FailedChildren::default();
    let children = find_task(view, parent)?.and_then(|row| row.flow.children).unwrap_or_default();
    for child in children.listed {
        match child {
            Child::Task(id) => found.tasks.extend(failed_task(view, id)?),
            Child::Group(id) => found.groups.extend(failed_group(view, id)?),
            Child::Message(..) => {}
        }
    }
    Ok(found)
}

fn find_task(view: &dyn KvRead, id: TaskId) -> Result<Option<TaskRow>, Fault> {
    read(view, Table::Row, &task::key(id), TaskRow::decode)
}

fn failed_task(view: &dyn KvRead, mut id: TaskId) -> Result<Option<TaskView>, Fault> {
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(row) = find_task(view, id)? else { break };
        match row.again {
            Some(again) => id = again,
            None => return Ok(has_error(&row).then(|| task_view(id, row))),
        }
    }
    Ok(None)
}

fn latest_group(view: &dyn KvRead, mut id: TaskGroupId) -> Result<Option<GroupRow>, Fault> {
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(row) = with_id(view, id)? else { break };
        match &row.retry.by {
            Some(retry) => id = retry.id,
            None => return Ok(Some(row)),
        }
    }
    Ok(None)
}

fn failed_group(view: &dyn KvRead, id: TaskGroupId) -> Result<Option<GroupRow>, Fault> {
    let Some(row) = latest_group(view, id)? else { return Ok(None) };
    let has_failed = match (row.state, &row.callback) {
        (GroupState::Cancelled, _) => false,
        (GroupState::Failed, _) => true,
        _ if row.counts.failed > 0 => true,
        (_, Some(HandedTo::Task(callback))) => failed_task(view, *callback)?.is_some(),
        _ => false,
    };
    Ok(has_failed.then_some(row))
}
