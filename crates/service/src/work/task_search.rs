//! Searches of a project's tasks: filtered lists, and failures grouped by cause.
//!
//! Invariant: the work of a request does not grow with the number of the project's tasks.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_engine::{Fault, read_log, read_running};
use bessemer_model::{CodeName, Millis, ProjectId, ScheduleId, ScopedAction, TaskId};
use bessemer_seam::kv::KvRead;

use super::cause::Cause;
use super::tasks::{LOOKED_MAX, LOOKED_REST, ListTasks};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// A request ends early when it has found this many causes, so that its counts are exact.
const GROUPS_MAX: usize = 100;
/// How much of a log's end is searched for its last line, and how much of that line is returned.
const TAIL_BYTES: usize = 4_096;
const LINE_BYTES_MAX: usize = 300;

/// The filters of the native API. `list.page.skip` must be 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSearch {
    pub list: ListTasks,
    pub cause: Option<Cause>,
    pub schedule: Option<ScheduleId>,
    pub key: Option<String>,
    /// Omits tasks that another task retries, and those of a queue's worker, which its queue does.
    pub not_retried: bool,
    /// Tasks that one request examines, 1 to `TaskSearch::EXAMINE_MAX`.
    pub examine_max: usize,
}

/// Failed tasks with one cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailureGroup {
    pub cause: Cause,
    pub count: u32,
    /// When the first and the last of them ended.
    pub first_at: Millis,
    pub last_at: Millis,
    /// The newest of them, and the last line of its log that is not blank.
    pub example: TaskView,
    pub last_line: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failures {
    /// Largest first.
    pub groups: Vec<FailureGroup>,
    /// Tasks that were examined and that the caller may read.
    pub examined: u32,
    /// The task after which to continue, if older ones may match.
    pub next: Option<TaskId>,
}

impl TaskSearch {
    pub const EXAMINE_MAX: usize = LOOKED_MAX;

    fn find(
        &self,
        view: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
    ) -> Result<(Vec<TaskView>, Option<TaskId>), Fault> {
        let (page, is_past) = (&self.list.page, Cell::new(false));
        let wanted = |task: &TaskView| {
            is_past.set(self.is_past(task));
            caller.sees(task.code_name.as_str()) && self.matches(task)
        };
        // Running tasks are the oldest of a backlog, where a search from the newest arrives last.
        let (found, next) = if self.list.states.is_only_held() {
            let found =
                read_running::list_held_tasks(view, project, &wanted, page.after, page.count)?;
            let next = found.last().filter(|_| found.len() == page.count).map(|last| last.id);
            (found, next)
        } else {
            read_work::list_tasks(view, project, &wanted, page, self.examine_max)?
        };
        Ok((found, next.filter(|_| !is_past.get())))
    }

    fn matches(&self, task: &TaskView) -> bool {
        self.list.takes(task)
            && self.key.as_ref().is_none_or(|key| **key == *task.key)
            && self.schedule.is_none_or(|schedule| task.schedule == Some(schedule))
            && !(self.not_retried && (task.again.is_some() || task.message_id.is_some()))
            && self.cause.is_none_or(|cause| Cause::of(task) == Some(cause))
    }

    /// Whether `task` is too old. Ids grow with log time, so all that follow it are too.
    fn is_past(&self, task: &TaskView) -> bool {
        task.created_at < self.list.from
    }
}

impl Service {
    /// Matching tasks, newest first, and the task after which to continue if more may match.
    pub async fn search_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
    ) -> Result<(Vec<TaskView>, Option<TaskId>), ServiceError> {
        let view = self.view_for_search(caller, project, search, freshness).await?;
        let (found, next) = search.find(view.as_ref(), caller, project)?;
        let is_short = next.is_some() && found.len() < search.list.page.count;
        if is_short && search.examine_max == LOOKED_MAX {
            self.runtime.sleep(LOOKED_REST).await;
        }
        Ok((found, next))
    }

    /// Groups the matching tasks that failed. Of `search.list.page`, only `after` counts.
    pub async fn task_failures(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
    ) -> Result<Failures, ServiceError> {
        let view = self.view_for_search(caller, project, search, freshness).await?;
        let (groups, examined) = (RefCell::new(BTreeMap::new()), Cell::new(0));
        let is_last = |task: &TaskView| {
            if search.is_past(task) {
                return true;
            }
            let mut groups = groups.borrow_mut();
            if caller.sees(task.code_name.as_str()) {
                examined.set(examined.get() + 1);
                if search.matches(task) {
                    count(&mut groups, task);
                }
            }
            groups.len() >= GROUPS_MAX
        };
        let page = Page { after: search.list.page.after, skip: 0, count: 1 };
        let (last, next) =
            read_work::list_tasks(view.as_ref(), project, &is_last, &page, search.examine_max)?;
        let next = next.filter(|_| !last.iter().any(|task| search.is_past(task)));
        let mut groups: Vec<FailureGroup> = groups.into_inner().into_values().collect();
        groups.sort_by_key(|group| Reverse((group.count, group.example.id.0)));
        for group in &mut groups {
            group.last_line = last_line(view.as_ref(), project, &group.example)?;
        }
        Ok(Failures { groups, examined: examined.get(), next })
    }

    async fn view_for_search(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
    ) -> Result<Arc<dyn KvRead>, ServiceError> {
        let code = search.list.code.as_ref().map(CodeName::as_str);
        caller.check(ScopedAction::Read, project, code, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        Ok(view)
    }
}

/// Adds `task` to its group, if it failed. Tasks must come newest first.
fn count(groups: &mut BTreeMap<Cause, FailureGroup>, task: &TaskView) {
    let (Some(cause), Some(at)) = (Cause::of(task), task.ended_at) else { return };
    let group = groups.entry(cause).or_insert_with(|| FailureGroup {
        cause,
        count: 0,
        first_at: at,
        last_at: at,
        example: task.clone(),
        last_line: String::new(),
    });
    group.count += 1;
    group.first_at = group.first_at.min(at);
    group.last_at = group.last_at.max(at);
}

fn last_line(view: &dyn KvRead, project: &ProjectId, task: &TaskView) -> Result<String, Fault> {
    let Some(attempt) = task.attempts.last() else { return Ok(String::new()) };
    let from = attempt.log_from + task.log_bytes.saturating_sub(TAIL_BYTES as u64);
    let tail = read_log::log_piece(view, project, task.id, from, TAIL_BYTES)?;
    let tail = tail.map(|piece| piece.bytes).unwrap_or_default();
    let tail = String::from_utf8_lossy(&tail);
    let line = tail.trim_end().rsplit(['\n', '\r']).next().unwrap_or_default().trim_start();
    let mut end = line.len().min(LINE_BYTES_MAX);
    while !line.is_char_boundary(end) {
        end -= 1;
    }
    Ok(line[..end].to_owned())
}
