//! Searches of a project's tasks: filtered lists, and failures grouped by cause.
//!
//! Invariant: the work of a request does not grow with the number of the project's tasks.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_engine::{Fault, read_log, read_running, read_task_search};
use bessemer_model::limits::JOB_TRIES_KEPT;
use bessemer_model::work::TaskState;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeName, Millis, ProjectId, RunnerId, ScheduleId, ScopedAction, TaskId};
use bessemer_seam::kv::KvRead;

use super::cause::Cause;
use super::tasks::{LOOKED_MAX, LOOKED_REST, ListTasks};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::scan::{Excerpt, TextMatcher};
use crate::service::{Freshness, Service};

/// A request ends early when it has found this many causes, so that its counts are exact.
const GROUPS_MAX: usize = 100;
/// How much of a log's end is searched for its last line, and how much of that line is returned.
const TAIL_BYTES: usize = 4_096;
const LINE_BYTES_MAX: usize = 300;
/// A request ends early when it has read this much of payloads.
const READ_BYTES_MAX: usize = 4 << 20;
const PREVIEW_BYTES_MAX: usize = 200;
/// A request ends early when it has read this many tries of jobs.
const TRIES_READ_MAX: usize = 1_000;
/// A range of end times with at most this many tasks is read from the history's index.
const ENDED_KEYS_MAX: usize = 20_000;

/// The filters of the native API. `list.page.skip` must be 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSearch {
    pub list: ListTasks,
    pub cause: Option<Cause>,
    pub schedule: Option<ScheduleId>,
    pub key: Option<String>,
    /// Of the latest attempt: its runner, and its worker's application and version.
    pub runner: Option<RunnerId>,
    pub application: Option<String>,
    pub version: Option<String>,
    /// Only tasks that have ended, within these times.
    pub ended: Option<RangeInclusive<Millis>>,
    /// For lists: text in the payload, label, key, unique value or reference.
    pub text: Option<TextMatcher>,
    /// For lists: return the start of each payload. `text` implies it.
    pub preview: bool,
    /// Omits tasks that another task retries, and those of a queue's worker, which its queue does.
    pub not_retried: bool,
    /// For lists: only the latest try of each job, with the earlier ones.
    pub jobs: bool,
    /// Omits tasks that another task submitted, or created in a chain.
    pub no_children: bool,
    /// Omits delayed tasks that are not suspended.
    pub suspended: bool,
    /// Tasks that one request examines, 1 to `TaskSearch::EXAMINE_MAX`.
    pub examine_max: usize,
}

#[derive(Clone, Debug)]
pub struct FoundTask {
    pub task: TaskView,
    pub preview: Option<String>,
    /// Where `TaskSearch::text` matched.
    pub excerpt: Option<Excerpt>,
    /// With `TaskSearch::jobs`, the tries that led to it, oldest first.
    pub earlier_tries: Vec<TaskView>,
}

#[derive(Clone, Debug)]
pub struct FoundTasks {
    /// Newest first.
    pub tasks: Vec<FoundTask>,
    /// Tasks that were examined and that the caller may read.
    pub examined: u32,
    /// The task after which to continue, if older ones may match.
    pub next: Option<TaskId>,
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
    /// In the order of their first failures.
    pub versions: Vec<FailureVersion>,
}

/// The tasks of a `FailureGroup` that failed on one worker version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailureVersion {
    pub id: VersionId,
    pub count: u32,
    pub first_at: Millis,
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
    /// Tasks that one paced request examines at most.
    pub const SLICE_MAX: usize = 2_000;

    fn find(
        &self,
        view: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
    ) -> Result<FoundTasks, Fault> {
        let (mut tasks, mut bytes, mut tries_read) = (Vec::new(), 0, 0);
        let (examined, next) = self.each_match(view, caller, project, |task| {
            let mut earlier_tries =
                if self.jobs { other_tries(view, project, task)? } else { Vec::new() };
            tries_read += earlier_tries.len();
            // A manual retry of an earlier try leaves this one without a link to it.
            if task.ended_at.is_some() && earlier_tries.iter().any(|other| other.id > task.id) {
                return Ok(tries_read >= TRIES_READ_MAX);
            }
            earlier_tries.retain(|other| other.id < task.id);
            let (mut preview, mut excerpt) = (None, None);
            if self.preview || self.text.is_some() {
                let input = read_task_search::payloads(view, task.id)?;
                bytes += input.bytes_read;
                excerpt = self.text.as_ref().and_then(|text| excerpt_of(text, task, &input.bodies));
                preview = Some(input.bodies.first().map(|body| start_of(body)).unwrap_or_default());
            }
            if self.text.is_none() || excerpt.is_some() {
                tasks.push(FoundTask { task: task.clone(), preview, excerpt, earlier_tries });
            }
            let has_read_enough = bytes >= READ_BYTES_MAX || tries_read >= TRIES_READ_MAX;
            Ok(tasks.len() >= self.list.page.count || has_read_enough)
        })?;
        Ok(FoundTasks { tasks, examined, next })
    }

    fn failures(
        &self,
        view: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
    ) -> Result<Failures, Fault> {
        let mut groups = BTreeMap::new();
        let (examined, next) = self.each_match(view, caller, project, |task| {
            count(&mut groups, task);
            Ok(groups.len() >= GROUPS_MAX)
        })?;
        let mut groups: Vec<FailureGroup> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse((group.count, group.example.id.0)));
        for group in &mut groups {
            group.last_line = last_line(view, project, &group.example)?;
            group.versions.sort_by_key(|version| version.first_at);
        }
        Ok(Failures { groups, examined, next })
    }

    /// Visits the matching tasks that the caller may read, until `visit` returns true. Returns the
    /// number of readable tasks examined, and the task after which to continue.
    fn each_match(
        &self,
        view: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
        mut visit: impl FnMut(&TaskView) -> Result<bool, Fault>,
    ) -> Result<(u32, Option<TaskId>), Fault> {
        let (mut examined, mut is_past, mut visited) = (0, false, Ok(false));
        let is_last = RefCell::new(|task: &TaskView| {
            is_past = self.is_past(task);
            if !is_past && caller.sees(task.code_name.as_str()) {
                examined += 1;
                if self.matches(task) {
                    visited = visit(task);
                }
            }
            is_past || !matches!(visited, Ok(false))
        });
        let next = self.walk(view, project, &|task| (*is_last.borrow_mut())(task))?;
        visited?;
        Ok((examined, next.filter(|_| !is_past)))
    }

    /// Reads tasks from the narrowest index, newest first, up to `is_last` or the request's bound.
    /// Every index has the same order, so a cursor is valid for each.
    fn walk(
        &self,
        view: &dyn KvRead,
        project: &ProjectId,
        is_last: &dyn Fn(&TaskView) -> bool,
    ) -> Result<Option<TaskId>, Fault> {
        let after = self.list.page.after;
        // Running tasks are the oldest of a backlog, where a search from the newest arrives last.
        if self.list.states.is_only_held() {
            let last = read_running::list_held_tasks(view, project, is_last, after, 1)?;
            return Ok(last.first().map(|task| task.id));
        }
        if let Some(times) = &self.ended
            && let Some(ids) = read_task_search::ended_within(view, project, times, ENDED_KEYS_MAX)?
        {
            let older = ids.into_iter().filter(|id| after.is_none_or(|after| *id < after));
            for (index, id) in older.enumerate() {
                let task = read_work::task(view, project, id)?;
                if task.as_ref().is_some_and(is_last) || index + 1 >= self.examine_max {
                    return Ok(Some(id));
                }
            }
            return Ok(None);
        }
        let page = Page { after, skip: 0, count: 1 };
        Ok(read_work::list_tasks(view, project, is_last, &page, self.examine_max)?.1)
    }

    /// Text searches, and the later slices of any search, yield to writes. A first page does not
    /// wait behind them.
    fn is_paced(&self) -> bool {
        self.text.is_some()
            || (self.list.page.after.is_some() && self.examine_max <= TaskSearch::SLICE_MAX)
    }

    fn matches(&self, task: &TaskView) -> bool {
        let ended_in =
            |times: &RangeInclusive<Millis>| task.ended_at.is_some_and(|at| times.contains(&at));
        let is = |wanted: &Option<String>, part: fn(&VersionId) -> &str| {
            wanted.as_deref().is_none_or(|wanted| task.version().map(part) == Some(wanted))
        };
        let is_delayed = matches!(task.state, TaskState::Delayed { .. }) && task.wait.is_none();
        let is_child = task.started_by.is_some() || task.parent.is_some();
        self.list.takes(task)
            && is(&self.application, VersionId::application)
            && is(&self.version, VersionId::name)
            && (self.runner.is_none() || self.runner == task.runner)
            && self.ended.as_ref().is_none_or(ended_in)
            && self.key.as_ref().is_none_or(|key| **key == *task.key)
            && self.schedule.is_none_or(|schedule| task.schedule == Some(schedule))
            && !(self.not_retried && (task.again.is_some() || task.message_id.is_some()))
            && !(self.jobs && task.again.is_some())
            && !(self.no_children && is_child)
            && !(self.suspended && is_delayed)
            && self.cause.is_none_or(|cause| Cause::of(task) == Some(cause))
    }

    /// Whether `task` is too old. Ids grow with log time, so all that follow it are too.
    fn is_past(&self, task: &TaskView) -> bool {
        task.created_at < self.list.from
    }
}

impl Service {
    /// One page of matching tasks. It may be short or empty although more follow.
    pub async fn search_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
    ) -> Result<FoundTasks, ServiceError> {
        let found = self.read_tasks(caller, project, search, freshness, TaskSearch::find).await?;
        let is_short = found.next.is_some() && found.tasks.len() < search.list.page.count;
        if is_short && search.examine_max == LOOKED_MAX {
            self.runtime.sleep(LOOKED_REST).await;
        }
        Ok(found)
    }

    /// Groups the matching tasks that failed. Of `search.list.page`, only `after` counts.
    pub async fn task_failures(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
    ) -> Result<Failures, ServiceError> {
        self.read_tasks(caller, project, search, freshness, TaskSearch::failures).await
    }

    async fn read_tasks<T: Send + 'static>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        search: &TaskSearch,
        freshness: Freshness,
        read: fn(&TaskSearch, &dyn KvRead, &Caller, &ProjectId) -> Result<T, Fault>,
    ) -> Result<T, ServiceError> {
        let code = search.list.code.as_ref().map(CodeName::as_str);
        caller.check(ScopedAction::Read, project, code, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        if !search.is_paced() {
            return Ok(read(search, view.as_ref(), caller, project)?);
        }
        let (search, caller, id) = (search.clone(), caller.clone(), project.clone());
        Ok(self.paced(project, move || read(&search, view.as_ref(), &caller, &id)).await??)
    }
}

/// Follows the retries from the first try of `task`'s job, up to `task` or their end.
fn other_tries(
    view: &dyn KvRead,
    project: &ProjectId,
    task: &TaskView,
) -> Result<Vec<TaskView>, Fault> {
    let (mut tries, mut next) = (Vec::new(), task.original);
    while let Some(id) = next.filter(|id| *id != task.id && tries.len() < JOB_TRIES_KEPT) {
        let found = read_work::task(view, project, id)?;
        // The caller may read only `task`'s function.
        let Some(found) = found.filter(|found| found.code_name == task.code_name) else { break };
        next = found.again;
        tries.push(found);
    }
    Ok(tries)
}

fn excerpt_of(text: &TextMatcher, task: &TaskView, bodies: &[Vec<u8>]) -> Option<Excerpt> {
    let names = [
        ("label", &task.label),
        ("key", &task.key),
        ("unique", &task.unique),
        ("reference", &task.reference),
    ];
    let in_names = || names.iter().find_map(|(field, value)| text.excerpt(field, value.as_bytes()));
    bodies.iter().find_map(|body| text.excerpt("payload", body)).or_else(in_names)
}

fn start_of(payload: &[u8]) -> String {
    if payload.len() <= PREVIEW_BYTES_MAX {
        return String::from_utf8_lossy(payload).into_owned();
    }
    let start = String::from_utf8_lossy(&payload[..PREVIEW_BYTES_MAX]);
    // The cut may split a character.
    format!("{}…", start.strip_suffix(char::REPLACEMENT_CHARACTER).unwrap_or(&start))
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
        versions: Vec::new(),
    });
    group.count += 1;
    group.first_at = group.first_at.min(at);
    group.last_at = group.last_at.max(at);
    let Some(id) = super::worker_versions::suspect(task) else { return };
    match group.versions.iter_mut().find(|known| known.id == *id) {
        Some(known) => (known.count, known.first_at) = (known.count + 1, known.first_at.min(at)),
        None => group.versions.push(FailureVersion { id: id.clone(), count: 1, first_at: at }),
    }
}

fn last_line(view: &dyn KvRead, project: &ProjectId, task: &TaskView) -> Result<String, Fault> {
    let Some(attempt) = task.attempts.last() else { return Ok(String::new()) };
    // After a wait, `log_bytes` covers all attempts.
    let start = if task.attempts.iter().any(|it| it.suspended) { 0 } else { attempt.log_from };
    let from = attempt.log_from.max(start + task.log_bytes.saturating_sub(TAIL_BYTES as u64));
    let tail = read_log::log_piece(view, project, task.id, from, TAIL_BYTES)?;
    let tail = tail.map(|piece| piece.bytes).unwrap_or_default();
    let tail = String::from_utf8_lossy(&tail[bessemer_model::text::partial_start(&tail)..]);
    let line = tail.trim_end().rsplit(['\n', '\r']).next().unwrap_or_default().trim_start();
    let mut end = line.len().min(LINE_BYTES_MAX);
    while !line.is_char_boundary(end) {
        end -= 1;
    }
    Ok(line[..end].to_owned())
}
