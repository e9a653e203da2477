//! Tasks: submit, look, list, cancel, run again, log.

use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::shown_payload;
use bessemer_engine::explain::{self, Spent};
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_engine::{Fault, read_log};
use bessemer_model::limits::WAIT_MAX;
use bessemer_model::work::{CodeRef, End, Headers, NewTask, TaskState};
use bessemer_model::{
    AuditClass, CodeName, Command, Millis, NotDone, Outcome, PoolName, ProjectId, Rejection,
    ScopedAction, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::race::all;
use crate::service::{Freshness, Service, keyed, mismatched};

/// Tasks that one listing looks at: ours, so that a filter that takes few costs no more.
pub(super) const LOOKED_MAX: usize = 20_000;
/// After so many it rests. Whoever goes through millions would else keep a thread for seconds, maybe the node's only one.
pub(super) const LOOKED_REST: Duration = Duration::from_millis(1);
/// Tasks that are cancelled at once.
const CANCELS_MAX: usize = 100;

/// States that a listing takes. Empty takes all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StateSet(u8);

/// What is listed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListTasks {
    pub code: Option<CodeName>,
    pub pool: Option<PoolName>,
    pub label: Option<String>,
    /// Made within these, both inclusive.
    pub from: Millis,
    pub to: Millis,
    pub states: StateSet,
    pub page: Page<TaskId>,
}

impl StateSet {
    /// The same and `state`; `Assigned` and `Preparing` are one.
    pub fn with(self, state: TaskState) -> StateSet {
        StateSet(self.0 | StateSet::bit(state))
    }

    pub fn takes(self, state: TaskState) -> bool {
        self.0 == 0 || self.0 & StateSet::bit(state) != 0
    }

    /// Whether it takes only states in which a runner holds the task.
    pub(super) fn is_only_held(self) -> bool {
        let held = StateSet::default().with(TaskState::Preparing).with(TaskState::Running);
        self.0 != 0 && self.0 & !held.0 == 0
    }

    fn bit(state: TaskState) -> u8 {
        match state {
            TaskState::Delayed { .. } => 128,
            TaskState::Waiting => 1,
            TaskState::Assigned | TaskState::Preparing => 2,
            TaskState::Running => 4,
            TaskState::Ended(End::Complete) => 8,
            TaskState::Ended(End::Error) => 16,
            TaskState::Ended(End::TimedOut) => 32,
            TaskState::Ended(End::Cancelled) => 64,
        }
    }
}

impl ListTasks {
    pub(super) fn takes(&self, task: &TaskView) -> bool {
        self.code.as_ref().is_none_or(|code| *code == task.code_name)
            && self.pool.as_ref().is_none_or(|pool| *pool == task.pool)
            && self.label.as_ref().is_none_or(|label| **label == *task.label)
            && (self.from..=self.to).contains(&task.created_at)
            && self.states.takes(task.state)
    }
}

/// The settings of a manual retry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RetryOptions {
    pub delay: Millis,
    /// Replaces the task's own.
    pub pool: Option<PoolName>,
    /// The retry starts no earlier than the task was due.
    pub keeps_due: bool,
    /// The retry starts with an empty journal.
    pub fresh: bool,
    /// Replaces the job's own.
    pub payload: Option<Vec<u8>>,
}

impl Service {
    /// Makes 1..=1000 tasks, all or none; ids in their order.
    pub async fn submit(
        &self,
        caller: &Caller,
        project: &ProjectId,
        tasks: Vec<NewTask>,
        key: Option<&str>,
    ) -> Result<Vec<TaskId>, ServiceError> {
        submitted(self.work(caller, project, WorkCommand::SubmitTasks { tasks }, key).await?)
    }

    /// `submit`, with whether each task existed before.
    pub async fn submit_each(
        &self,
        caller: &Caller,
        project: &ProjectId,
        tasks: Vec<NewTask>,
        key: Option<&str>,
    ) -> Result<Vec<(TaskId, bool)>, ServiceError> {
        submitted_each(self.work(caller, project, WorkCommand::SubmitTasks { tasks }, key).await?)
    }

    /// The task that has this early id. It checks no permission, so the caller must not show the
    /// result before it has been allowed to use that task.
    pub async fn early_task(
        &self,
        project: &ProjectId,
        id: bessemer_model::work::EarlyId,
        freshness: Freshness,
    ) -> Result<Option<TaskId>, ServiceError> {
        let find = || self.look(project, |rows| read_work::early_task(rows, project, id));
        if let Some(task) = find()? {
            return Ok(Some(task));
        }
        self.catch_up_for(project, freshness).await?;
        Ok(find()?)
    }

    /// Returns the task if `caller` may submit it, for `TaskResult::successor`.
    pub async fn authorize_successor(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: NewTask,
    ) -> Result<NewTask, ServiceError> {
        let command = Command::Work(WorkCommand::SubmitTasks { tasks: vec![task.clone()] });
        self.authorize_command(caller, project, &command).await?;
        Ok(task)
    }

    /// Creates the task of a webhook request.
    ///
    /// The idempotency key does not cover the headers: senders change some with each delivery.
    pub async fn submit_webhook(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: NewTask,
        headers: Headers,
        key: Option<&str>,
    ) -> Result<TaskId, ServiceError> {
        let plain = WorkCommand::SubmitTasks { tasks: vec![task] };
        let mut request = keyed(project, Command::Work(plain), key);
        if let Command::Work(WorkCommand::SubmitTasks { tasks }) = &mut request.command {
            let task = Box::new(tasks.remove(0));
            request.command = Command::Work(WorkCommand::SubmitWebhook {
                task,
                headers,
                env: Default::default(),
            });
        }
        match self.hand_in(caller, request).await? {
            Outcome::Work(outcome) => Ok(submitted(outcome)?.remove(0)),
            _ => mismatched("SubmitWebhook"),
        }
    }

    /// Runs a task once more, as a new one. Returns true with the
    /// unfinished task that stands for it instead, if that was left unchanged.
    pub async fn retry_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        options: RetryOptions,
        key: Option<&str>,
    ) -> Result<(TaskId, bool), ServiceError> {
        let RetryOptions { delay, pool, keeps_due, fresh, payload } = options;
        let command = WorkCommand::RetryTask { task, delay, pool, keeps_due, fresh, payload };
        Ok(submitted_each(self.work(caller, project, command, key).await?)?.remove(0))
    }

    /// The task, and what it was given.
    pub async fn task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
    ) -> Result<(TaskView, Vec<u8>), ServiceError> {
        let found = self.look_at_task(caller, project, id, freshness, shown_payload).await?;
        Ok((found.0, found.1.unwrap_or_default()))
    }

    /// The task, and what `read` finds of it. Callers that wait for results ask this for every task,
    /// so it takes no view, which would cost a write to the store.
    pub(super) async fn look_at_task<T>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
        read: fn(&dyn KvRead, TaskId) -> Result<T, Fault>,
    ) -> Result<(TaskView, T), ServiceError> {
        caller.may_read_some(project, freshness)?;
        self.catch_up_for(project, freshness).await?;
        self.look(project, |rows| {
            Ok((self.readable_task(rows, caller, project, id, freshness)?, read(rows, id)?))
        })
    }

    /// The same as soon as it has ended, or as it is when `wait` is over. Only the first look is as fresh
    /// as that; the last has seen all that this node was told.
    ///
    /// Refuses: `WaitOutOfRange` over `WAIT_MAX`, and as a long poll.
    pub async fn task_after(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        wait: Millis,
        freshness: Freshness,
    ) -> Result<(TaskView, Vec<u8>), ServiceError> {
        let found = self.read_after(caller, project, id, wait, freshness, shown_payload).await?;
        Ok((found.0, found.1.unwrap_or_default()))
    }

    /// `task_after`, with what `read` finds of the task. That is read once, when the wait is over.
    pub(super) async fn read_after<T>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        wait: Millis,
        freshness: Freshness,
        read: fn(&dyn KvRead, TaskId) -> Result<T, Fault>,
    ) -> Result<(TaskView, T), ServiceError> {
        if wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
        }
        let until = self.runtime.elapsed() + Duration::from_millis(wait.0);
        caller.may_read_some(project, freshness)?;
        self.catch_up_for(project, freshness).await?;
        let look = |is_last: bool| {
            self.look(project, |rows| -> Result<_, ServiceError> {
                let task = self.readable_task(rows, caller, project, id, freshness)?;
                match is_last || has_ended(&task) {
                    true => Ok(Some((task, read(rows, id)?))),
                    false => Ok(None),
                }
            })
        };
        let watch = self.watched.watch(id);
        if let Some(found) = look(wait == Millis::ZERO)? {
            return Ok(found);
        }
        let _seat = self.waiters.sit(project, self.waiters_max(project).await?)?;
        let left = || until.saturating_sub(self.runtime.elapsed());
        while !self.shutting_down() {
            self.news(&watch, left()).await;
            self.check_still_current(caller)?;
            if let Some(found) = look(left().is_zero())? {
                return Ok(found);
            }
        }
        Err(ServiceError::NotDone(NotDone::ShuttingDown))
    }

    pub(super) async fn find_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
    ) -> Result<(Arc<dyn KvRead>, TaskView), ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        let task = self.readable_task(view.as_ref(), caller, project, id, freshness)?;
        Ok((view, task))
    }

    fn readable_task(
        &self,
        rows: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
    ) -> Result<TaskView, ServiceError> {
        self.project_exists(rows, project)?;
        let found = read_work::task(rows, project, id)?;
        let task = found.ok_or(Rejection::TaskMissing { task: id })?;
        caller.check_found(ScopedAction::Read, project, task.code_name.as_str(), freshness)?;
        Ok(task)
    }

    /// Tasks, the newest first. Looks at 20,000; gives the one after which to go on, if there may be more.
    pub async fn tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        list: &ListTasks,
        freshness: Freshness,
    ) -> Result<(Vec<TaskView>, Option<TaskId>), ServiceError> {
        let code = list.code.as_ref().map(CodeName::as_str);
        caller.check(ScopedAction::Read, project, code, freshness)?;
        self.find_tasks(project, list, freshness, |code| caller.sees(code)).await
    }

    /// `tasks` of the codes that `sees` takes, for a caller that was authorized already.
    async fn find_tasks(
        &self,
        project: &ProjectId,
        list: &ListTasks,
        freshness: Freshness,
        sees: impl Fn(&str) -> bool,
    ) -> Result<(Vec<TaskView>, Option<TaskId>), ServiceError> {
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let wanted = |task: &TaskView| list.takes(task) && sees(task.code_name.as_str());
        let (found, next) =
            read_work::list_tasks(view.as_ref(), project, &wanted, &list.page, LOOKED_MAX)?;
        if next.is_some() && found.len() < list.page.count {
            self.runtime.sleep(LOOKED_REST).await;
        }
        Ok((found, next))
    }

    /// The first of them, the newest first, and how to list the rest: so many tasks take no memory at once. A page that
    /// is empty may have others behind it.
    pub async fn some_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut list: ListTasks,
    ) -> Result<(Vec<TaskView>, Option<ListTasks>), ServiceError> {
        let (tasks, next) = self.tasks(caller, project, &list, Freshness::Stale).await?;
        list.page.after = next;
        Ok((tasks, next.map(|_| list)))
    }

    /// The same as `tasks`, however many it has to look at; in one page.
    pub async fn all_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut list: ListTasks,
        freshness: Freshness,
    ) -> Result<Vec<TaskView>, ServiceError> {
        let skip = std::mem::take(&mut list.page.skip);
        list.page.count = list.page.count.saturating_add(skip);
        let mut found = Vec::new();
        loop {
            let (some, next) = self.tasks(caller, project, &list, freshness).await?;
            list.page.count -= some.len();
            found.extend(some);
            if next.is_none() || list.page.count == 0 {
                return Ok(found.into_iter().skip(skip).collect());
            }
            list.page.after = next;
        }
    }

    /// Where the task's time went, until its end or until now: the parts add up to all of it.
    pub async fn explain(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
    ) -> Result<Vec<Spent>, ServiceError> {
        let (view, _) = self.find_task(caller, project, id, freshness).await?;
        let spent = explain::explain(view.as_ref(), project, id, self.now(project))?;
        Ok(spent.ok_or(Rejection::TaskMissing { task: id })?)
    }

    /// The end of the log of the task's last attempt; `None` until the task has ended.
    pub async fn task_log(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        freshness: Freshness,
    ) -> Result<Option<Vec<u8>>, ServiceError> {
        let (view, task) = self.find_task(caller, project, id, freshness).await?;
        match task.state {
            // One that never ran has none.
            TaskState::Ended(_) if !task.attempts.is_empty() => {
                Ok(Some(read_log::log(view.as_ref(), id)?))
            }
            _ => Ok(None),
        }
    }

    /// Ends a task that waits, and has one that runs stopped. One that was cancelled before is, again.
    pub async fn cancel_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let result = self.do_work(caller, project, WorkCommand::CancelTask { task }, key).await;
        if let Err(ServiceError::Rejected(Rejection::TaskEnded { .. })) = result {
            let found = self.look(project, |rows| read_work::task(rows, project, task))?;
            if found.is_some_and(|found| found.state == TaskState::Ended(End::Cancelled)) {
                return Ok(());
            }
        }
        result
    }

    /// Cancels the tasks of a code that have not begun. Gives how many.
    pub async fn cancel_all(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
    ) -> Result<u32, ServiceError> {
        let found =
            self.code_for(caller, ScopedAction::ManageFunctions, project, code, Freshness::Current);
        let found = found.await;
        let name = self.audit_if_denied(caller, project, "cancel_all", code, found).await?.name;
        let change = Change::new(AuditClass::Resources, "cancel_all", &name);
        self.audited_in(project, caller, change, self.cancel_waiting(caller, project, name)).await
    }

    async fn cancel_waiting(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: CodeName,
    ) -> Result<u32, ServiceError> {
        let mut list = ListTasks {
            code: Some(name),
            pool: None,
            label: None,
            from: Millis::ZERO,
            to: Millis(u64::MAX),
            states: StateSet::default()
                .with(TaskState::Delayed { until: Millis::ZERO })
                .with(TaskState::Waiting)
                .with(TaskState::Preparing),
            page: Page::first(usize::MAX),
        };
        let mut cancelled = 0;
        loop {
            let (tasks, next) = self.find_tasks(project, &list, Freshness::Stale, |_| true).await?;
            for some in tasks.chunks(CANCELS_MAX) {
                cancelled += self.cancel_some(caller, project, some).await?;
            }
            if next.is_none() {
                return Ok(cancelled);
            }
            list.page.after = next;
        }
    }

    async fn cancel_some(
        &self,
        caller: &Caller,
        project: &ProjectId,
        tasks: &[TaskView],
    ) -> Result<u32, ServiceError> {
        let cancels = tasks.iter().map(|task| self.cancel_task(caller, project, task.id, None));
        let mut cancelled = 0;
        for result in all(cancels.map(|cancel| Box::pin(cancel) as _).collect()).await {
            match result {
                Ok(()) => cancelled += 1,
                // It has ended meanwhile.
                Err(ServiceError::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(cancelled)
    }

    /// Notes what a running task says of itself: 0..=100 percent, and up to 1024 bytes of text.
    pub async fn set_progress(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        percent: u8,
        message: &str,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let message = message.into();
        self.do_work(caller, project, WorkCommand::SetProgress { task, percent, message }, key)
            .await
    }
}

fn has_ended(task: &TaskView) -> bool {
    matches!(task.state, TaskState::Ended(_))
}

pub(crate) fn submitted(outcome: WorkOutcome) -> Result<Vec<TaskId>, ServiceError> {
    match outcome {
        WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. } => Ok(ids),
        _ => mismatched("SubmitTasks"),
    }
}

fn submitted_each(outcome: WorkOutcome) -> Result<Vec<(TaskId, bool)>, ServiceError> {
    match outcome {
        WorkOutcome::Deduplicated { ids, existed } => Ok(ids.into_iter().zip(existed).collect()),
        outcome => Ok(submitted(outcome)?.into_iter().map(|id| (id, false)).collect()),
    }
}
