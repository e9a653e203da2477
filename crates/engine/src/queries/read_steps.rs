//! Reads of durable steps.

use bessemer_model::work::step::{JOURNAL_PAGE_BYTES, Step};
use bessemer_model::{CodeName, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::group::lookup::group;
use crate::project::lookup::number_of;
use crate::queries::read_task_groups::GroupRow;
use crate::queries::read_work::{self, task_of};
use crate::step::wait;
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{journal, read};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepPage {
    /// The first task of the run.
    pub run: TaskId,
    /// In the order of their creation.
    pub steps: Vec<Step>,
    /// Where the next page begins, if there is one.
    pub next: Option<u32>,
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
    let mut page = StepPage { run: row.run(task), steps: Vec::new(), next: None };
    let Some(journal) = journal::find(view, page.run)? else { return Ok(Some(page)) };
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
