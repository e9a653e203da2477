//! Reads of durable steps.

use bessemer_model::work::TaskState;
use bessemer_model::work::step::{JOURNAL_PAGE_BYTES, Step};
use bessemer_model::work::task_group::{GroupState, MemberState, TaskGroupId};
use bessemer_model::{CodeName, Millis, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::group::lookup::group;
use crate::project::lookup::number_of;
use crate::queries::read_task_groups::GroupRow;
use crate::queries::read_work::{self, task_of};
use crate::step::wait;
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{journal, read};
use crate::task_group::lookup::{member, named};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepPage {
    /// The first task of the run.
    pub run: TaskId,
    /// In the order of their creation.
    pub steps: Vec<Step>,
    /// Where the next page begins, if there is one.
    pub next: Option<u32>,
    /// The number of entries in the whole journal.
    pub total: u32,
}

/// A task that is about to wait for a group whose pending members all have a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunningChildren {
    pub group: TaskGroupId,
    pub children: Vec<TaskId>,
    /// The number of entries in the parent's journal.
    pub steps: u32,
    /// When the parent's attempt was assigned, and how long it may run.
    pub assigned_at: Millis,
    pub timeout: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StepUsage {
    pub suspended: u64,
    /// Of the journals of unfinished runs.
    pub bytes: u64,
}

/// Up to `count` steps of the task's run, from the index `from`. `None` if the task is missing.
pub fn steps(
    view: &dyn KvRead,
    project: &ProjectId,
    task: TaskId,
    from: u32,
    count: usize,
) -> Result<Option<StepPage>, Fault> {
    let Some(row) = task_of(view, project, task)? else { return Ok(None) };
    let mut page = StepPage { run: row.run(task), steps: Vec::new(), next: None, total: 0 };
    let Some(journal) = journal::find(view, page.run)? else { return Ok(Some(page)) };
    page.total = journal.steps;
    // No timer ends the wait of a cancelled task. An unfinished try stores the outcome itself.
    let now = row.ended_at.map(|_| group(view)).transpose()?.map(|group| group.log_time);
    let mut bytes = 0;
    for index in from..journal.steps {
        if page.steps.len() >= count || bytes >= JOURNAL_PAGE_BYTES {
            page.next = Some(index);
            break;
        }
        let mut step = journal::step_at(view, journal.number, index)?;
        if let Some(now) = now {
            wait::expire(&mut step, now);
        }
        bytes += step.bytes();
        page.steps.push(step);
    }
    Ok(Some(page))
}

/// `None` if the parent is cancelled or has no journal, if the group is not sealed or has more than
/// `members_max` members, or if one of them lacks a slot.
pub fn running_children(
    view: &dyn KvRead,
    project: &ProjectId,
    parent: TaskId,
    group: &str,
    members_max: u32,
) -> Result<Option<RunningChildren>, Fault> {
    let Some(row) = task_of(view, project, parent)? else { return Ok(None) };
    let Some(attempt) = row.newest().filter(|_| !row.cancelled) else { return Ok(None) };
    let Some(journal) = journal::find(view, row.run(parent))? else { return Ok(None) };
    let group = named(view, row.project, group)?
        .filter(|it| it.state == GroupState::Sealed && it.counts.total() <= members_max);
    let Some(group) = group else { return Ok(None) };
    let mut children = Vec::new();
    for index in 0..group.counts.total() {
        let member = member(view, group.id, index)?;
        if member.state != MemberState::Pending {
            continue;
        }
        let has_slot =
            task_of(view, project, member.task)?.is_some_and(|child| match child.state {
                // One that was assigned ahead may be behind its own parent.
                TaskState::Assigned => child.flow.terms.ahead.is_none(),
                TaskState::Preparing | TaskState::Running => true,
                TaskState::Delayed { .. } | TaskState::Waiting | TaskState::Ended(_) => false,
            });
        if !has_slot {
            return Ok(None);
        }
        children.push(member.task);
    }
    let (steps, assigned_at, timeout) = (journal.steps, attempt.assigned_at, row.timeout);
    Ok(Some(RunningChildren { group: group.id, children, steps, assigned_at, timeout }))
}

/// The name of the wait for a group, and the code package of the task that waits. `None` if no wait
/// is for the group, or if its journal or its task is no longer kept.
pub fn wait_for(
    view: &dyn KvRead,
    project: &ProjectId,
    group: &GroupRow,
) -> Result<Option<(Box<str>, CodeName)>, Fault> {
    let Some(waiter) = group.waiter else { return Ok(None) };
    let found = journal::find(view, waiter.run)?.filter(|it| it.number == waiter.number);
    let Some(row) = found else { return Ok(None) };
    let task = read_work::task(view, project, row.current.unwrap_or(row.run))?;
    let Some(task) = task else { return Ok(None) };
    Ok(Some((journal::step_at(view, row.number, waiter.index)?.name, task.code_name)))
}

/// Zero for a missing project.
pub fn usage(view: &dyn KvRead, project: &ProjectId) -> Result<StepUsage, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(StepUsage::default()) };
    let row = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?.unwrap_or_default();
    Ok(StepUsage { suspended: row.suspended, bytes: row.step_bytes })
}
