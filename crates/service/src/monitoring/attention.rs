//! What needs attention in a project. `docs/operate/notifications.md` lists the thresholds.
//!
//! Invariants: one request reads at most 1,000 queues, code packages and schedules each, and what
//! `read_dependents` reads; an item names nothing that its caller may not read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_engine::read::{self, ProjectInfo};
use bessemer_engine::read_dependents::{self, Dependent, Dependents};
use bessemer_engine::read_graces;
use bessemer_engine::read_monitoring::{self as reads, QueueBacklog, QuotaUse};
use bessemer_engine::read_outbox;
use bessemer_engine::read_outcomes;
use bessemer_engine::read_stats::{self, CodeStats};
use bessemer_engine::read_task_groups;
use bessemer_engine::read_work::{self, Page, ScheduleView};
use bessemer_engine::read_workers;
use bessemer_model::limits::CODES_MAX;
use bessemer_model::work::task_group::GroupState;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeName, Millis, ProjectId, QueueName, TaskId};
use bessemer_seam::kv::KvRead;

use super::QUEUES_EXAMINED_MAX;
use crate::caller::Caller;
use crate::dead_letters::describe_sources;
use crate::failure::ServiceError;
use crate::node_policies::{self, PolicyDifference};
use crate::service::{Freshness, Service, project_missing};
use crate::work::graces::{advice, kind_and_name};
use crate::work::resources::PoolSupply;
use crate::work::sees_group;
use crate::work::worker_versions::{Origin, origin};
use crate::work::workers::{WorkerSupply, supply};

pub(super) const QUOTA_PERCENT_MIN: u128 = 80;
/// A message or task that has waited this long is old.
pub(super) const OLD_AGE: Millis = Millis::from_secs(300);
/// Failures of tasks and of idle subscribers are reported for this long.
const FAILURE_AGE_MAX: Millis = Millis::from_secs(3_600);
pub(super) const FAILURES_IN_A_ROW_MIN: u64 = 3;
const FAILED_PERCENT_MIN: u64 = 10;
const MISSED_RUN_AGE_MAX: Millis = Millis::from_secs(86_400);
/// Fewer are reported after `OLD_AGE`, so that a task that just overruns its interval is not.
const SKIPPED_RUNS_MIN: u64 = 2;
const FAILED_GROUP_AGE_MAX: Millis = Millis::from_secs(86_400);

const ITEMS_PER_KIND_MAX: usize = 20;
/// Dependents that a response lists, and that the detail of an item names.
const DEPENDENTS_MAX: usize = 1_000;
const DEPENDENTS_NAMED_MAX: usize = 5;
const GROUPS_EXAMINED_MAX: usize = 1_000;
const SCHEDULES_EXAMINED_MAX: usize = 1_000;
/// A schedule's row holds its payload, so they are read in pages.
const SCHEDULES_PER_PAGE: usize = 50;
/// The candidates of an older ranking may lack queues that filled up since.
const RANKING_AGE_MAX: Duration = Duration::from_secs(120);

/// In the order in which items are listed. `proto/bessemer/v1/attention.proto` describes each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AttentionKind {
    DiskFull,
    Quota,
    DeadLetters,
    SubscriberFailing,
    TasksFailing,
    ScheduleMissed,
    OldMessages,
    TasksWaiting,
    CodePaused,
    BuriedMessages,
    QueuePaused,
    MultiplyingLoop,
    TaskGroupFailed,
    CodeMissing,
    NodesDiffer,
    NoWorker,
    ArgumentsUnfit,
    WorkerLost,
    TasksFailed,
    ScheduleSkipped,
    OutboxRefused,
    OutboxWaiting,
    OutboxSilent,
    RetentionCut,
    PushesFailed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttentionItem {
    pub kind: AttentionKind,
    pub subject: String,
    pub count: u64,
    pub age: Option<Millis>,
    pub detail: String,
    /// Why `task` failed. Its code wrote this text, so it can contain application data.
    pub error: Option<String>,
    /// The newest failure, the oldest unfit task, or the task that blocks a schedule.
    pub task: Option<TaskId>,
    /// The worker version in which `error` first appeared.
    pub version: Option<VersionId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Attention {
    /// By kind, then by descending count.
    pub items: Vec<AttentionItem>,
    /// Items may be missing.
    pub is_partial: bool,
}

/// A frozen view of a project, for a caller who may read some of it.
pub struct Examination {
    pub(super) service: Arc<Service>,
    pub(super) caller: Caller,
    pub(super) project: ProjectId,
    pub(super) view: Arc<dyn KvRead>,
}

impl Service {
    /// Prepares the search for what needs attention.
    pub async fn examine(
        self: &Arc<Self>,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Examination, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        let (service, caller, project) = (self.clone(), caller.clone(), project.clone());
        Ok(Examination { service, caller, project, view })
    }
}

impl Examination {
    /// Blocks on the disk. Rejects: `ProjectMissing`.
    pub fn run(self) -> Result<Attention, ServiceError> {
        self.run_up_to(ITEMS_PER_KIND_MAX)
    }

    /// As `run`, with this many items of each kind. Only the first ones get their full detail.
    pub(crate) fn run_up_to(self, per_kind_max: usize) -> Result<Attention, ServiceError> {
        let view = self.view.as_ref();
        let project = read::project(view, &self.project)?;
        let project = project.ok_or_else(|| project_missing(&self.project))?;
        let now = read::group(view)?.log_time;
        let (found, scheduled) = Default::default();
        let mut search = Search { of: &self, view, now, found, scheduled };
        search.quotas(&project)?;
        search.queues(&project)?;
        let codes = read_stats::codes(view, &self.project, "", CODES_MAX as u32, now)?;
        search.schedules()?;
        let dropped = search.dropped_functions(&codes)?;
        for code in &codes {
            search.code(code, dropped.get(&code.name))?;
        }
        for code in read_stats::unknown_codes(view, &self.project, now)? {
            search.unknown_function(&code)?;
        }
        search.task_groups()?;
        let dependents = read_dependents::all(view, &self.project)?;
        search.missing_codes(&dependents);
        search.paused_workers(&dependents)?;
        search.node_policies();
        search.lost_workers(&project)?;
        search.outboxes()?;
        search.history()?;
        let mut found = search.finish(per_kind_max);
        // After `finish`, which sorts them.
        let dead = found.items.iter_mut().filter(|item| item.kind == AttentionKind::DeadLetters);
        for item in dead.take(ITEMS_PER_KIND_MAX) {
            let queue = QueueName::new(item.subject.as_str());
            if let Some(sources) = describe_sources(view, &self.caller, &self.project, &queue)? {
                item.detail += &format!(" {sources}");
            }
        }
        let old = found.items.iter_mut().filter(|item| item.kind == AttentionKind::OldMessages);
        for item in old.take(ITEMS_PER_KIND_MAX) {
            if let Some(cause) = self.main_cause(&QueueName::new(item.subject.as_str()))? {
                item.detail = format!("{} {}", cause.detail, cause.advice).trim_end().to_owned();
            }
        }
        let failed = found.items.iter_mut().filter(|item| item.kind == AttentionKind::TasksFailed);
        for item in failed.take(ITEMS_PER_KIND_MAX) {
            self.name_version(item, now)?;
        }
        Ok(found)
    }

    /// Says in which worker version the error of a `TasksFailed` item first appeared.
    fn name_version(&self, item: &mut AttentionItem, now: Millis) -> Result<(), Fault> {
        let (view, project) = (self.view.as_ref(), &self.project);
        let task = item.task.map(|id| read_work::task(view, project, id)).transpose()?.flatten();
        let found = task.map(|task| origin(view, project, &task, now)).transpose()?.flatten();
        let Some(Origin { version, is_first }) = found else { return Ok(()) };
        item.detail = format!(
            "{} failed in the last 24 hours with no retry left. The newest error {} in version {} \
             of {}. Fix the cause or pause that version, then retry.",
            counted(item.count, "task"),
            if is_first { "first appeared" } else { "occurs" },
            version.name(),
            version.application()
        );
        item.version = Some(version);
        Ok(())
    }

    /// What starts the code package `code`, as far as the caller may read it. Blocks on the disk.
    pub fn dependents(self, code: &str) -> Result<Dependents, ServiceError> {
        self.service.project_exists(self.view.as_ref(), &self.project)?;
        let mut all = read_dependents::all(self.view.as_ref(), &self.project)?;
        all.found.retain(|one| one.code.as_str() == code);
        let count = all.found.len();
        all.found.retain(|one| self.sees(one));
        all.found.truncate(DEPENDENTS_MAX);
        all.is_partial |= all.found.len() < count;
        Ok(all)
    }

    fn sees(&self, dependent: &Dependent) -> bool {
        let sees_setting = match &dependent.scope {
            Some(name) => self.caller.sees(name),
            None => self.caller.may_read_cluster().is_ok(),
        };
        sees_setting && self.caller.sees(dependent.code.as_str())
    }
}

pub(super) struct Search<'a> {
    pub of: &'a Examination,
    pub view: &'a dyn KvRead,
    pub now: Millis,
    found: Attention,
    /// The number of active schedules of each function.
    pub scheduled: BTreeMap<CodeName, u64>,
}

impl Search<'_> {
    pub(super) fn add(
        &mut self,
        (kind, subject): (AttentionKind, &str),
        count: u64,
        age: Option<Millis>,
        detail: String,
    ) -> &mut AttentionItem {
        let (subject, items) = (subject.into(), &mut self.found.items);
        items.push(AttentionItem {
            kind,
            subject,
            count,
            age,
            detail,
            error: None,
            task: None,
            version: None,
        });
        items.last_mut().expect("it was just added")
    }

    fn age_of(&self, time: Millis) -> Millis {
        Millis(self.now.0.saturating_sub(time.0))
    }

    fn quotas(&mut self, project: &ProjectInfo) -> Result<(), Fault> {
        if self.of.caller.may_read_cluster().is_err() {
            return Ok(());
        }
        for QuotaUse { name, used, limit } in reads::project_load(self.view, project)?.quotas {
            if used > 0 && u128::from(used) * 100 >= u128::from(limit) * QUOTA_PERCENT_MIN {
                let detail = format!("{used} of {limit} in use. Requests beyond it are rejected.");
                self.add((AttentionKind::Quota, name), used, None, detail);
            }
        }
        Ok(())
    }

    fn lost_workers(&mut self, project: &ProjectInfo) -> Result<(), Fault> {
        let Some(number) = read_workers::project_number(self.view, &project.id)? else {
            return Ok(());
        };
        for mut lost in read_graces::lost_runners(self.view, number)? {
            lost.tasks.retain(|task| self.of.caller.sees(task.code_name.as_str()));
            let Some(last) = lost.tasks.iter().max_by_key(|task| task.grace) else { continue };
            let ((kind, name), count) = (kind_and_name(&lost.id), lost.tasks.len() as u64);
            let (tasks, advice) = (counted(count, "task"), advice(&lost.id, last.grace));
            let detail = format!("This {kind} has lost its lease, and holds {tasks}. {advice}.");
            let age = lost.joined_at.map(|at| self.age_of(at));
            self.add((AttentionKind::WorkerLost, name), count, age, detail).task = Some(last.id);
        }
        Ok(())
    }

    fn outboxes(&mut self) -> Result<(), Fault> {
        if self.of.caller.may_read_cluster().is_err() {
            return Ok(());
        }
        for (status, silence) in read_outbox::statuses(self.view, &self.of.project, self.now)? {
            let (name, age) = (&*status.name, status.oldest_age.after(silence));
            if status.refused > 0 {
                let detail = "Committed jobs were refused, and stay in the application's outbox. \
                              List, retry or discard them with the SDK's outbox command.";
                let subject = (AttentionKind::OutboxRefused, name);
                let item = self.add(subject, status.refused, None, detail.to_owned());
                item.error = Some(status.error.to_string()).filter(|error| !error.is_empty());
            }
            if status.is_continuous && silence >= OLD_AGE {
                let detail = "No sweeper reads the application's outbox, so committed jobs may \
                              wait there. Check the workers' output and their database.";
                let subject = (AttentionKind::OutboxSilent, name);
                self.add(subject, status.waiting, Some(silence), detail.to_owned());
            } else if status.waiting > 0 && age >= OLD_AGE {
                let cause = match silence >= OLD_AGE {
                    true => {
                        "Its sweeper has stopped reporting; start a worker that has the outbox."
                    }
                    false => "Its sweeper is behind, or cannot send them; see the worker's output.",
                };
                let detail = format!("Committed jobs wait in the application's outbox. {cause}");
                self.add((AttentionKind::OutboxWaiting, name), status.waiting, Some(age), detail);
            }
        }
        Ok(())
    }

    fn queues(&mut self, project: &ProjectInfo) -> Result<(), Fault> {
        let is_large = project.usage.queues > QUEUES_EXAMINED_MAX as u64;
        let service = &self.of.service;
        if is_large {
            service.request_ranking();
        }
        let ranking = service.rankings.lock().latest.clone().filter(|_| is_large);
        let candidates = ranking.as_ref().and_then(|ranking| ranking.candidates.get(&project.id));
        let mut failure_queues = BTreeSet::<QueueName>::new();
        let queues = match ranking.as_ref().zip(candidates) {
            Some((ranking, candidates)) => {
                let age = service.runtime.elapsed().saturating_sub(ranking.ended_at);
                self.found.is_partial |= !candidates.is_complete || age > RANKING_AGE_MAX;
                failure_queues.clone_from(&candidates.failure_queues);
                let backlog = |name| reads::queue_backlog(self.view, &project.id, name).transpose();
                candidates.queues.iter().filter_map(backlog).collect::<Result<Vec<_>, _>>()?
            }
            None => {
                self.found.is_partial |= is_large;
                reads::queue_backlogs(self.view, &project.id, "", QUEUES_EXAMINED_MAX)?
            }
        };
        failure_queues.extend(queues.iter().flat_map(|it| it.failure_queues.clone()).flatten());
        for queue in &queues {
            if self.of.caller.sees(queue.name.as_str()) {
                self.backlog(queue, failure_queues.contains(&queue.name))?;
                if queue.is_push {
                    self.subscribers(&queue.name)?;
                }
            }
        }
        for item in self.found.items.iter_mut().filter(|it| it.kind == AttentionKind::Quota) {
            item.detail.extend(super::storage::largest_queue(&item.subject, &queues));
        }
        self.loops(&failure_queues)
    }

    fn loops(&mut self, failure_queues: &BTreeSet<QueueName>) -> Result<(), Fault> {
        let forks = reads::forks(self.view, &self.of.project, failure_queues)?;
        self.found.is_partial |= forks.is_partial;
        for (queue, copies) in forks.queues {
            if self.of.caller.sees(queue.as_str()) {
                let detail = format!(
                    "{copies} copies of a failing message return to this queue, and multiply \
                     again. Use dead-letter queues that do not lead back to it."
                );
                self.add((AttentionKind::MultiplyingLoop, queue.as_str()), copies, None, detail);
            }
        }
        Ok(())
    }

    fn backlog(&mut self, queue: &QueueBacklog, is_failure_queue: bool) -> Result<(), Fault> {
        // The reserved messages of a push queue include those that wait for a subscriber.
        let waiting = queue.ready + if queue.is_push { queue.reserved } else { 0 };
        let (name, buried) = (queue.name.as_str(), queue.buried);
        if buried > 0 {
            let detail =
                format!("{} buried. Fix the cause, then kick.", counted(buried, "message"));
            self.add((AttentionKind::BuriedMessages, name), buried, None, detail);
        }
        if queue.failed > 0 {
            let messages = counted(queue.failed, "message");
            let detail = format!("{messages} could not be pushed. Fix the cause, then redrive.");
            self.add((AttentionKind::PushesFailed, name), queue.failed, None, detail);
        }
        let count = if is_failure_queue { queue.size() } else { waiting };
        if count == 0 && !queue.is_paused {
            return Ok(());
        }
        let stats = read_stats::queue(self.view, &self.of.project, &queue.name, self.now)?;
        let age = stats.and_then(|stats| stats.oldest_age);
        if queue.is_paused {
            let detail = format!("Paused, with {} waiting.", counted(waiting, "message"));
            self.add((AttentionKind::QueuePaused, name), waiting, age, detail);
        }
        let messages = counted(count, "message");
        if is_failure_queue && count > 0 {
            let detail = format!("{messages} could not be processed. Fix the cause, then redrive.");
            self.add((AttentionKind::DeadLetters, name), count, age, detail);
        } else if age >= Some(OLD_AGE) && !queue.is_paused {
            let detail = format!("{messages} waiting.");
            self.add((AttentionKind::OldMessages, name), count, age, detail);
        }
        Ok(())
    }

    fn subscribers(&mut self, queue: &QueueName) -> Result<(), Fault> {
        let mut failing = reads::failing_subscribers(self.view, &self.of.project, queue)?;
        failing.retain(|it| {
            let is_current = it.waiting > 0 || self.age_of(it.last_failure.at) <= FAILURE_AGE_MAX;
            is_current && u64::from(it.failures_in_a_row) >= FAILURES_IN_A_ROW_MIN
        });
        let Some(worst) = failing.iter().max_by_key(|it| it.failures_in_a_row) else {
            return Ok(());
        };
        let (name, count) = (&worst.name, u64::from(worst.failures_in_a_row));
        let mut detail = format!("Subscriber {name} failed {count} times in a row");
        detail += &match worst.last_failure.status {
            0 => ", last without a response.".to_owned(),
            status => format!(", last with status {status}."),
        };
        if failing.len() > 1 {
            detail += &format!(" {} subscribers are failing.", failing.len());
        }
        let age = Some(self.age_of(worst.last_failure.at));
        self.add((AttentionKind::SubscriberFailing, queue.as_str()), count, age, detail);
        Ok(())
    }

    /// `dropped_by` names its application, if that has workers and none has the function.
    fn code(&mut self, code: &CodeStats, dropped_by: Option<&String>) -> Result<(), Fault> {
        let name = code.name.as_str();
        if !self.of.caller.sees(name) {
            return Ok(());
        }
        self.unresolved_failures(code)?;
        self.unfit_tasks(code)?;
        let failure_age = code.last_failure.map(|(at, _)| self.age_of(at));
        let failed = code.failed_last_hour.max(1);
        let ended = failed + code.completed_last_hour;
        if failure_age.is_some_and(|age| age <= FAILURE_AGE_MAX)
            && (failed * 100 >= ended * FAILED_PERCENT_MIN
                || code.failures_in_a_row >= FAILURES_IN_A_ROW_MIN)
        {
            let detail = format!("{failed} of {} failed in the last hour.", counted(ended, "task"));
            self.add((AttentionKind::TasksFailing, name), failed, failure_age, detail);
        }
        let age = reads::waiting_age(self.view, code, self.now)?;
        let tasks = || counted(code.waiting, "task");
        if code.paused {
            let detail = format!("Paused, with {} waiting.", tasks());
            self.add((AttentionKind::CodePaused, name), code.waiting, age, detail);
        } else if let Some(application) = dropped_by {
            let name = Some(application.as_str()).filter(|name| self.of.caller.sees(name));
            self.stranded_tasks(code, name.unwrap_or("its application"));
        } else if let Some(why) = self.missing_worker(code)? {
            let detail = format!("{} waiting. {why}.", tasks());
            self.add((AttentionKind::NoWorker, name), code.waiting, age, detail);
        } else if let Some(why) = self.missing_runner(code)? {
            let detail = format!("{} waiting. {why}.", tasks());
            self.add((AttentionKind::TasksWaiting, name), code.waiting, age, detail);
        } else if age >= Some(OLD_AGE) {
            let detail = format!("{} waiting to start. `task explain` shows why.", tasks());
            self.add((AttentionKind::TasksWaiting, name), code.waiting, age, detail);
        }
        Ok(())
    }

    /// Reports the tasks that were accepted with `accept_unknown`.
    fn unknown_function(&mut self, code: &CodeStats) -> Result<(), Fault> {
        let (name, count) = (code.name.as_str(), code.waiting + code.delayed);
        if count > 0 && self.of.caller.sees(name) {
            let detail = format!(
                "{} waiting. The function {name} is not registered. Start a worker that has it, \
                 or deploy it. Otherwise each task expires 7 days after it is due.",
                counted(count, "task")
            );
            let age = reads::waiting_age(self.view, code, self.now)?;
            self.add((AttentionKind::NoWorker, name), count, age, detail);
        }
        Ok(())
    }

    /// Says so if no runner has the architecture, volumes or size for a task that is next to start.
    fn missing_runner(&self, code: &CodeStats) -> Result<Option<String>, Fault> {
        for (pool, needs, wanted) in reads::waiting_needs(self.view, code)? {
            let supply = PoolSupply::read(self.view, &pool, &needs)?;
            if let Some(why) = supply.unmet(&self.of.project, &needs, &wanted) {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    fn unresolved_failures(&mut self, code: &CodeStats) -> Result<(), Fault> {
        let newest = read_outcomes::newest_unresolved(self.view, &self.of.project, code, self.now)?;
        let Some(task) = newest else { return Ok(()) };
        let (count, age) = (code.unresolved_failures, task.ended_at.map(|at| self.age_of(at)));
        let detail = format!(
            "{} failed in the last 24 hours with no retry left, the newest on revision {}. Fix \
             the cause, then retry.",
            counted(count, "task"),
            task.revision
        );
        let item = self.add((AttentionKind::TasksFailed, code.name.as_str()), count, age, detail);
        item.task = Some(task.id);
        let message = bessemer_model::work::failure::shown(&task.message);
        item.error = Some(message).filter(|message| !message.is_empty());
        Ok(())
    }

    fn missing_worker(&self, code: &CodeStats) -> Result<Option<String>, Fault> {
        if code.waiting == 0 || read_workers::function(self.view, code.id)?.is_none() {
            return Ok(None);
        }
        for pool in read_workers::waiting_pools(self.view, code.id)? {
            if let Some(WorkerSupply::Missing(why)) = supply(self.view, code.id, &pool)? {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    fn schedules(&mut self) -> Result<(), Fault> {
        let mut page = Page::first(SCHEDULES_PER_PAGE);
        for _ in 0..SCHEDULES_EXAMINED_MAX / SCHEDULES_PER_PAGE {
            let schedules = read_work::list_schedules(self.view, &self.of.project, &page)?;
            for schedule in &schedules {
                self.schedule(schedule)?;
            }
            let Some(last) = schedules.get(SCHEDULES_PER_PAGE - 1) else { return Ok(()) };
            page.after = Some(last.id);
        }
        page.count = 1;
        let rest = read_work::list_schedules(self.view, &self.of.project, &page)?;
        self.found.is_partial |= !rest.is_empty();
        Ok(())
    }

    fn schedule(&mut self, schedule: &ScheduleView) -> Result<(), Fault> {
        let code = schedule.asked.task.code.as_str();
        if schedule.cancelled || schedule.paused || !self.of.caller.sees(code) {
            return Ok(());
        }
        if !schedule.over {
            *self.scheduled.entry(schedule.asked.task.code.clone()).or_default() += 1;
        }
        self.skipped_runs(schedule);
        let Some(missed) = read_stats::missed_runs(self.view, schedule.id)? else { return Ok(()) };
        let age = self.age_of(missed.last_at);
        if age <= MISSED_RUN_AGE_MAX {
            let mut detail = format!("Missed {}.", runs_of(schedule, missed.count));
            if !schedule.message.is_empty() {
                detail += &format!(" Last run: {}", schedule.message);
            }
            let id = schedule.id.to_string();
            self.add((AttentionKind::ScheduleMissed, &id), missed.count, Some(age), detail);
        }
        Ok(())
    }

    fn skipped_runs(&mut self, schedule: &ScheduleView) {
        let skipped = schedule.recent.skipped;
        let Some(task) = schedule.running.filter(|_| skipped.count > 0) else { return };
        let age = self.age_of(skipped.last_at);
        if skipped.count >= SKIPPED_RUNS_MIN || age >= OLD_AGE {
            let runs = runs_of(schedule, skipped.count);
            let detail = format!(
                "Skipped {runs} because task {task} has not ended. If it hangs, cancel it."
            );
            let subject = (AttentionKind::ScheduleSkipped, &*schedule.id.to_string());
            self.add(subject, skipped.count, Some(age), detail).task = Some(task);
        }
    }

    fn task_groups(&mut self) -> Result<(), Fault> {
        let (project, failed) = (&self.of.project, Some(GroupState::Failed));
        let groups = read_task_groups::list(self.view, project, failed, None, GROUPS_EXAMINED_MAX)?;
        self.found.is_partial |= groups.len() == GROUPS_EXAMINED_MAX;
        for group in groups.into_iter().filter(|group| group.retry.by.is_none()) {
            let age = group.ended_at.map(|at| self.age_of(at));
            if age <= Some(FAILED_GROUP_AGE_MAX) && sees_group(&self.of.caller, &group) {
                let (count, detail) = (group.counts.total().into(), format!("{}.", group.message));
                self.add((AttentionKind::TaskGroupFailed, &group.name), count, age, detail);
            }
        }
        Ok(())
    }

    /// A paused worker gets no tasks, so its backlog is in its queues.
    fn paused_workers(&mut self, all: &Dependents) -> Result<(), Fault> {
        let (of, view) = (self.of, self.view);
        for item in self.found.items.iter_mut().filter(|it| it.kind == AttentionKind::CodePaused) {
            let mut ready = 0;
            for one in &all.found {
                if one.kind == "worker" && one.code.as_str() == item.subject && of.sees(one) {
                    let name = QueueName::new(one.name.as_str());
                    let queue = reads::queue_backlog(view, &of.project, &name)?;
                    ready += queue.map_or(0, |queue| queue.ready);
                }
            }
            if ready > 0 {
                let held = counted(ready, "message");
                item.detail += &format!(" As a queue trigger, it holds back {held}.");
            }
        }
        Ok(())
    }

    fn missing_codes(&mut self, all: &Dependents) {
        self.found.is_partial |= all.is_partial;
        let mut missing = BTreeMap::<&str, Vec<&Dependent>>::new();
        for one in &all.found {
            if !all.codes.contains(&one.code) && self.of.sees(one) {
                missing.entry(one.code.as_str()).or_default().push(one);
            }
        }
        for (code, dependents) in missing {
            let named = dependents.iter().take(DEPENDENTS_NAMED_MAX);
            let named: Vec<_> = named.map(|one| format!("{} {}", one.kind, one.name)).collect();
            let more = if named.len() < dependents.len() { " and more" } else { "" };
            let detail = format!(
                "Does not exist, but is used by {}{more}. Upload it, or remove those settings.",
                named.join(", ")
            );
            self.add((AttentionKind::CodeMissing, code), dependents.len() as u64, None, detail);
        }
    }

    fn node_policies(&mut self) {
        if self.of.caller.may_read_cluster().is_err() {
            return;
        }
        let compared = node_policies::compare(&self.of.service.groups.first().consensus.policies());
        for PolicyDifference { key, values, detail } in compared.differences {
            let detail = match self.of.caller.may_inspect_cluster() {
                Ok(()) => format!("{detail}. Align them with `bessemer cluster configure`."),
                Err(_) => "Tasks, pushes or backups depend on the node. Ask an operator to \
                           run `bessemer doctor`."
                    .to_owned(),
            };
            self.add((AttentionKind::NodesDiffer, &key), values as u64, None, detail);
        }
    }

    fn finish(self, per_kind_max: usize) -> Attention {
        let Attention { mut items, is_partial } = self.found;
        items.sort_by_key(|item| (item.kind, Reverse(item.count)));
        let (found, mut counts) = (items.len(), BTreeMap::<AttentionKind, usize>::new());
        items.retain(|item| {
            let count = counts.entry(item.kind).or_default();
            *count += 1;
            *count <= per_kind_max
        });
        Attention { is_partial: is_partial || items.len() < found, items }
    }
}

fn runs_of(schedule: &ScheduleView, count: u64) -> String {
    let (runs, code) = (counted(count, "run"), &schedule.asked.task.code);
    match &*schedule.asked.name {
        "" => format!("{runs} of {code}"),
        name => format!("{runs} of {code} (schedule {name})"),
    }
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
