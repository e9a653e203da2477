//! Reads of codes, tasks, schedules and runners.
//!
//! Not here: how fresh the view is; who may read. As in `read.rs`: only a missing noun is `None`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::ControlFlow;

use bessemer_model::work::step::Wait;
use bessemer_model::work::task_group::GroupLink;
use bessemer_model::work::{
    Cause, CodeLimits, CodeRef, CodeSettings, EarlyId, HeldTask, NewSchedule, Priority,
    Requirements, RetryHint, Scheduling, TaskState, Timetable, Took,
};
use bessemer_model::{
    CodeId, CodeName, MessageId, Millis, PackageId, PoolName, ProjectId, RunnerId, ScheduleId,
    TaskId, TraceContext,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::revisions_kept;
use crate::fault::Fault;
pub use crate::paging::Page;
use crate::paging::each;
use crate::project::lookup::number_of;
use crate::queries::read_backlog::current_task;
use crate::queries::read_egress;
pub use crate::queries::read_job::{batch_tasks, job, payload};
pub use crate::queries::read_packages::{
    PackageView, RevisionView, package, package_part, pinned_image, revision,
};
pub(super) use crate::queries::task_view::task_view;
pub use crate::runner::lookup::{RunnerView, runners};
pub use crate::schedule::name::named_schedule;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::prefixes::{index, row};
use crate::tables::runner::{self, RunnerRow};
use crate::tables::schedule::{self, ScheduleRow};
pub use crate::tables::source::BatchCounts;
pub use crate::tables::task::HandedTo;
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, number_at, number_key, read};

/// Tasks that a listing reads at once.
const TASKS_AT_ONCE: usize = 100;

/// A code, with its newest revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CodeView {
    pub id: CodeId,
    pub name: CodeName,
    /// From 1.
    pub revision: u32,
    pub created_at: Millis,
    pub changed_at: Millis,
    pub paused: bool,
    pub limits: CodeLimits,
    pub policy: bessemer_model::work::Policy,
    /// `settings.scheduling.concurrency_max` belongs to the package, like `limits`.
    pub keeps_concurrency: bool,
    pub settings: CodeSettings,
    pub package_bytes: Option<u64>,
    pub package_digest: Option<[u8; 32]>,
    /// Tasks that wait for their time, or for a slot, and that a runner has.
    pub waiting: u64,
    pub running: u64,
    /// Its concurrency limit allows no further start.
    pub is_full: bool,
}

/// A task as it is, without its payload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskView {
    pub id: TaskId,
    pub code: CodeId,
    pub code_name: CodeName,
    pub revision: u32,
    pub state: TaskState,
    pub priority: Priority,
    pub timeout: Millis,
    pub pool: PoolName,
    pub resources: bessemer_model::work::Resources,
    pub label: Box<str>,
    pub key: Box<str>,
    /// It has `key` from the task that started it.
    pub inherits_key: bool,
    /// That of the submit that created its job.
    pub early_id: Option<EarlyId>,
    pub created_at: Millis,
    /// How long it was to wait at first.
    pub delay: Millis,
    /// When the newest attempt began to run.
    pub started_at: Option<Millis>,
    pub ended_at: Option<Millis>,
    /// The oldest first; a suspension drops old ones. Then who has the newest, or had it.
    pub attempts: Vec<AttemptView>,
    pub runner: Option<RunnerId>,
    pub percent: u8,
    pub message: Box<str>,
    /// What the newest attempt wrote in all, as far as it was told; more than is kept, maybe.
    pub log_bytes: u64,
    /// Its place behind the first of the tasks that ran again after each other; that one, and the next.
    pub retry: u32,
    pub original: Option<TaskId>,
    pub again: Option<TaskId>,
    /// What made it, and the slot for which.
    pub schedule: Option<ScheduleId>,
    pub slot: Option<Millis>,
    /// The message of a queue that it was made of.
    pub message_id: Option<MessageId>,
    pub batch: Option<BatchCounts>,
    pub call: Option<bessemer_model::work::BatchView>,
    /// Its newest attempt went to a runner without containers, although its code names an image.
    pub without_image: bool,
    /// The size of its result, if it has one.
    pub result_bytes: Option<u32>,
    /// The task whose `on_success` or `on_failure` created it, and what its own created.
    pub parent: Option<TaskId>,
    pub started_by: Option<TaskId>,
    pub handed_to: Option<HandedTo>,
    pub group: Option<Box<GroupLink>>,
    /// Its unique value or nothing, and the task whose end it waits for: one of that value, or
    /// the one that submitted it as its retry.
    pub unique: Box<str>,
    pub after: Option<TaskId>,
    pub retry_hint: Option<RetryHint>,
    /// Set if it ended as `End::Error`.
    pub cause: Option<Cause>,
    pub expires_at: Option<Millis>,
    pub has_expired: bool,
    /// Its handler's exception is stored in place of a result.
    pub has_error: bool,
    /// Empty for none.
    pub reference: Box<str>,
    pub trace: Option<TraceContext>,
    /// Set while it is suspended.
    pub wait: Option<Wait>,
    /// Its run has a journal.
    pub has_steps: bool,
    /// As in `TaskOptions`.
    pub supersede: Option<u64>,
    pub cost: bessemer_model::work::Cost,
    /// A newer job has cancelled it, or one of its ancestors.
    pub is_superseded: bool,
    /// It waits because its arguments did not fit on the last worker. `message` says why.
    pub is_unfit: bool,
}

/// What became of a task on one runner. In log time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptView {
    /// From 1.
    pub number: u32,
    pub runner: RunnerId,
    pub assigned_at: Millis,
    /// When the runner said so; never, where there was no package to fetch.
    pub preparing_at: Option<Millis>,
    pub started_at: Option<Millis>,
    /// `None` while the runner has it.
    pub ended_at: Option<Millis>,
    /// It ended with its runner, or was given back; else it ended as the task did.
    pub lost: bool,
    /// It ended in a wait instead.
    pub suspended: bool,
    /// It was suspended because its handler was throttled. Not known before a later durable wait.
    pub throttled: bool,
    /// Why it was lost, in a sentence, if that is recorded.
    pub lost_reason: Option<&'static str>,
    /// By the runner's own clock.
    pub took: Took,
    /// Of its worker's code, if the worker reported one.
    pub version: Option<bessemer_model::work::worker_version::VersionId>,
    /// The project's egress address on its runner when it was assigned.
    pub egress_address: Option<core::net::Ipv4Addr>,
    /// Byte of the task's log at which its own begins.
    pub log_from: u64,
}

/// A schedule as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScheduleView {
    pub id: ScheduleId,
    pub asked: NewSchedule,
    pub created_at: Millis,
    /// `None` when no slot comes any more, and for moments while those of a cron expression are planned.
    pub next: Option<Millis>,
    pub last: Option<Millis>,
    /// Slots that made a task, that could not, and that were left out because the task before had not
    /// ended.
    pub runs: u64,
    pub errors: u64,
    pub skipped: u64,
    /// Slots that wait for the end of the task before.
    pub queued: u64,
    /// No slot comes any more.
    pub over: bool,
    pub cancelled: bool,
    /// Why the newest slot made no task; empty when it did.
    pub message: Box<str>,
    pub paused: bool,
    /// The unfinished task that the next run must not overlap.
    pub running: Option<TaskId>,
    pub recent: crate::read_outcomes::RecentRuns,
}

/// The code that is meant; `None` when it, or the project, is missing.
pub fn code(
    view: &dyn KvRead,
    project: &ProjectId,
    code: &CodeRef,
) -> Result<Option<CodeView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    let id = match code {
        CodeRef::Id(id) => *id,
        CodeRef::Name(name) => match view.get(Table::Row, &code::name_key(project, name))? {
            Some(id) => CodeId(number_at(&id, 0)?),
            None => return Ok(None),
        },
    };
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    match row {
        Some(row) if row.project == project && !row.deleted => code_view(view, id, row).map(Some),
        Some(_) | None => Ok(None),
    }
}

/// Codes of the project by ascending name.
pub fn list_codes(
    view: &dyn KvRead,
    project: &ProjectId,
    page: &Page<String>,
) -> Result<Vec<CodeView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let mut ids = Vec::new();
    let after = page.after.as_ref().map(|name| name.as_bytes().to_vec());
    each(view, Table::Row, &code::names(project), &page.by(after), &mut |_, value| {
        ids.push(number_at(value, 0).map(CodeId));
    })?;
    let views = ids.into_iter().map(|id| {
        let id = id?;
        let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
        code_view(view, id, row.ok_or_else(|| Fault::corrupt("a name has no code", code::key(id)))?)
    });
    views.collect()
}

/// What is kept of the code's revisions, the newest first.
pub fn list_revisions(
    view: &dyn KvRead,
    id: CodeId,
    page: &Page<u32>,
) -> Result<Vec<RevisionView>, Fault> {
    let kept = revisions_kept(view, id)?.into_iter().rev();
    let numbers = kept.filter(|number| page.after.is_none_or(|after| *number < after));
    let revisions =
        numbers.skip(page.skip).take(page.count).map(|number| revision(view, id, number));
    Ok(revisions
        .collect::<Result<Vec<Option<RevisionView>>, Fault>>()?
        .into_iter()
        .flatten()
        .collect())
}

/// The task; `None` when it, or the project, is missing.
pub fn task(view: &dyn KvRead, project: &ProjectId, id: TaskId) -> Result<Option<TaskView>, Fault> {
    Ok(task_of(view, project, id)?.map(|row| task_view(id, row)))
}

/// The id of the task that has this early id.
pub fn early_task(
    view: &dyn KvRead,
    project: &ProjectId,
    id: EarlyId,
) -> Result<Option<TaskId>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    crate::task::early_id::find(view, project, id)
}

pub(crate) fn task_of(
    view: &dyn KvRead,
    project: &ProjectId,
    id: TaskId,
) -> Result<Option<TaskRow>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    Ok(current_task(view, id)?.filter(|row| row.project == project))
}

/// What is kept of a project's ended tasks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct History {
    pub tasks: u64,
    /// Of payloads and logs.
    pub bytes: u64,
}

/// Nothing, where there is no such project.
pub fn history(view: &dyn KvRead, project: &ProjectId) -> Result<History, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(History::default()) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    let WorkUsage { ended: tasks, ended_bytes: bytes, .. } = usage.unwrap_or_default();
    Ok(History { tasks, bytes })
}

/// What a revision requires of a runner; nothing if it is no longer kept.
pub fn requirements(view: &dyn KvRead, code: CodeId, revision: u32) -> Result<Requirements, Fault> {
    let row = read(view, Table::Row, &code::revision_key(code, revision), RevisionRow::decode)?;
    Ok(row.map(|row| Requirements::of(&row.settings)).unwrap_or_default())
}

/// Tasks of the project that `wanted` takes, the newest first. Looks at `looked_max` tasks at most; gives
/// the last of those, unless there is none behind it.
pub fn list_tasks(
    view: &dyn KvRead,
    project: &ProjectId,
    wanted: &dyn Fn(&TaskView) -> bool,
    page: &Page<TaskId>,
    looked_max: usize,
) -> Result<(Vec<TaskView>, Option<TaskId>), Fault> {
    let mut found = Vec::new();
    let Some(project) = number_of(view, project)? else { return Ok((found, None)) };
    let (prefix, mut skip) = (number_key(index::PROJECT_TASK, project), page.skip);
    let (mut after, mut looked) = (page.after, 0);
    while looked < looked_max {
        // Few are wanted mostly, and the first do.
        let count = (looked_max - looked).min(TASKS_AT_ONCE);
        let bytes = after.map(|TaskId(number)| (!number).to_be_bytes().to_vec());
        let mut ids = Vec::with_capacity(count);
        let some = Page { after: bytes, skip: 0, count };
        each(view, Table::Index, &prefix, &some, &mut |key, _| {
            ids.push(number_at(key, 9).map(|number| TaskId(!number)));
        })?;
        let is_last = ids.len() < count;
        for id in ids {
            let id = id?;
            let row = current_task(view, id)?;
            let row =
                row.ok_or_else(|| Fault::corrupt("a listed task is missing", task::key(id)))?;
            after = Some(id);
            let one = task_view(id, row);
            if !wanted(&one) {
                continue;
            }
            if skip > 0 {
                skip -= 1;
                continue;
            }
            found.push(one);
            if found.len() >= page.count {
                return Ok((found, after));
            }
        }
        if is_last {
            return Ok((found, None));
        }
        looked += count;
    }
    Ok((found, after))
}

/// Schedules of the project, the oldest first.
pub fn list_schedules(
    view: &dyn KvRead,
    project: &ProjectId,
    page: &Page<ScheduleId>,
) -> Result<Vec<ScheduleView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let mut ids = Vec::new();
    let after = page.after.map(|ScheduleId(number)| number.to_be_bytes().to_vec());
    each(
        view,
        Table::Row,
        &number_key(row::PROJECT_SCHEDULE, project),
        &page.by(after),
        &mut |key, _| {
            ids.push(number_at(key, 9).map(ScheduleId));
        },
    )?;
    let missing = |id| Fault::corrupt("a listed schedule is missing", schedule::key(id));
    let views = ids.into_iter().map(|id| {
        let id = id?;
        schedule_row(view, id)?.map(|row| schedule_view(id, row)).ok_or_else(|| missing(id))
    });
    views.collect()
}

/// The schedule; `None` when it, or the project, is missing.
pub fn schedule(
    view: &dyn KvRead,
    project: &ProjectId,
    id: ScheduleId,
) -> Result<Option<ScheduleView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    let row = schedule_row(view, id)?.filter(|row| row.project == project);
    Ok(row.map(|row| schedule_view(id, row)))
}

/// A cron expression whose next slots are wanted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unplanned {
    pub schedule: ScheduleId,
    pub expression: Box<str>,
    pub time_zone: Box<str>,
    /// After which they come.
    pub after: Millis,
}

/// Schedules of which too few slots are planned, from `first` on by ascending id, at most `count`.
pub fn unplanned(
    view: &dyn KvRead,
    first: ScheduleId,
    count: usize,
) -> Result<Vec<Unplanned>, Fault> {
    let mut ids = Vec::new();
    view.scan(
        Table::Index,
        &schedule::unplanned_key(first),
        &end_of(index::UNPLANNED_SCHEDULE.bytes()),
        &mut |key, _| {
            if ids.len() == count {
                return ControlFlow::Break(());
            }
            ids.push(number_at(key, 1).map(ScheduleId));
            ControlFlow::Continue(())
        },
    )?;
    let missing = |id| Fault::corrupt("a schedule without a plan is missing", schedule::key(id));
    let mut unplanned = Vec::new();
    for schedule in ids {
        let schedule = schedule?;
        let row = schedule_row(view, schedule)?.ok_or_else(|| missing(schedule))?;
        // Earlier versions left others in the list.
        if let Timetable::Cron { expression, time_zone } = row.asked.timetable {
            let after = row.planned_to;
            unplanned.push(Unplanned { schedule, expression, time_zone, after });
        }
    }
    Ok(unplanned)
}

/// Whether the runner is here since its start `boot`, and was not lost.
pub fn is_present(view: &dyn KvRead, runner: &RunnerId, boot: u64) -> Result<bool, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.is_some_and(|row| row.boot == boot && row.is_present()))
}

/// The number of the runner's newest start; `None` for one that never joined.
pub fn boot_of(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<u64>, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.map(|row| row.boot))
}

/// Whether another start of the runner has slots here.
pub fn is_replaced(view: &dyn KvRead, runner: &RunnerId, boot: u64) -> Result<bool, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.is_some_and(|row| row.boot != boot && !row.lost && row.slots > 0))
}

/// The attempt of the task that the runner, which is present, has now.
pub fn held_attempt(
    view: &dyn KvRead,
    runner: &RunnerId,
    id: TaskId,
) -> Result<Option<u32>, Fault> {
    let is_held = view.get(Table::Index, &task::held_key(runner, id))?.is_some();
    let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
    Ok(row.filter(|_| is_held).map(|row| row.attempt()))
}

/// Whether the runner, which is present, has a task whose code has the package.
pub fn needs_package(
    view: &dyn KvRead,
    runner: &RunnerId,
    package: PackageId,
) -> Result<bool, Fault> {
    for held in held(view, runner)? {
        let row = read(view, Table::Row, &task::key(held.task), TaskRow::decode)?;
        let Some(row) = row else { continue };
        let revision = revision(view, row.code, row.revision)?;
        if revision.is_some_and(|revision| revision.settings.program.package == Some(package)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What the runner has now, the oldest first.
pub fn held(view: &dyn KvRead, runner: &RunnerId) -> Result<Vec<HeldTask>, Fault> {
    let (mut ids, prefix) = (Vec::new(), task::held(runner));
    each(view, Table::Index, &prefix, &Page::first(usize::MAX), &mut |key, _| {
        ids.push(number_at(key, prefix.len()).map(TaskId));
    })?;
    held_tasks(view, runner, &ids.into_iter().collect::<Result<Vec<_>, _>>()?)
}

/// These tasks as `held` lists them; `None` unless the runner holds them all.
pub fn held_among(
    view: &dyn KvRead,
    runner: &RunnerId,
    ids: &[TaskId],
) -> Result<Option<Vec<HeldTask>>, Fault> {
    for id in ids {
        if !view.show(Table::Index, &task::held_key(runner, *id), &mut |_| ())? {
            return Ok(None);
        }
    }
    held_tasks(view, runner, ids).map(Some)
}

fn held_tasks(
    view: &dyn KvRead,
    runner: &RunnerId,
    ids: &[TaskId],
) -> Result<Vec<HeldTask>, Fault> {
    let mut evictions = BTreeMap::new();
    let tasks = ids.iter().map(|&task| {
        let row = read(view, Table::Row, &task::key(task), TaskRow::decode)?;
        let row = row.ok_or_else(|| Fault::corrupt("a held task is missing", task::key(task)))?;
        let holder = row
            .holder()
            .ok_or_else(|| Fault::corrupt("nobody holds a held task", task::key(task)))?;
        let (attempt, incarnation) = (row.attempt(), holder.incarnation);
        let evicted = match evictions.entry(row.project) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(read_egress::evicts(view, runner, row.project)?),
        };
        // A batch is stopped only if none of its tasks is still wanted.
        let (mut cancelled, terms) = (row.cancelled, row.flow.terms);
        for follower in row.followers() {
            let is_cancelled = |bytes: &[u8]| TaskRow::decode(bytes).map(|row| row.cancelled);
            cancelled = cancelled
                && read(view, Table::Row, &task::key(*follower), is_cancelled)? != Some(false);
        }
        Ok(HeldTask { task, attempt, incarnation, cancelled, evicted, terms, slot: row.flow.slot })
    });
    tasks.collect()
}

fn schedule_row(view: &dyn KvRead, id: ScheduleId) -> Result<Option<ScheduleRow>, Fault> {
    read(view, Table::Row, &schedule::key(id), ScheduleRow::decode)
}

fn code_view(view: &dyn KvRead, id: CodeId, row: CodeRow) -> Result<CodeView, Fault> {
    let revision = revision(view, id, row.revision)?;
    let missing = || Fault::corrupt("a code has no newest revision", code::key(id));
    let RevisionView { settings, package_bytes, package_digest, .. } =
        revision.ok_or_else(missing)?;
    Ok(CodeView {
        id,
        is_full: row.concurrency_max.is_some_and(|max| row.permits_used() >= max.into()),
        name: row.name,
        revision: row.revision,
        created_at: row.created_at,
        changed_at: row.changed_at,
        paused: row.paused,
        limits: row.flow.limits,
        policy: row.policy.settings(),
        keeps_concurrency: row.flow.keeps_concurrency,
        settings: CodeSettings {
            scheduling: Scheduling { concurrency_max: row.concurrency_max, ..settings.scheduling },
            ..settings
        },
        package_bytes,
        package_digest,
        waiting: row.delayed + row.waiting,
        running: row.running,
    })
}

fn schedule_view(id: ScheduleId, row: ScheduleRow) -> ScheduleView {
    ScheduleView {
        id,
        asked: row.asked,
        created_at: row.created_at,
        next: row.next,
        last: row.last,
        runs: row.runs,
        errors: row.errors,
        skipped: row.skipped,
        running: row.running,
        recent: row.recent,
        queued: row.queued.len() as u64,
        over: row.over,
        cancelled: row.cancelled,
        message: row.message,
        paused: row.paused,
    }
}
