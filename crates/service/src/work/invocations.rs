//! Results of tasks, and invocations: tasks whose caller waits for the result.
//!
//! Task ids can be guessed, so `invoke` on a code must not reveal the result of any of its tasks. An
//! invocation's id is its task's id with a MAC, which only the caller who started it gets.
//! Starting and waiting are two steps, so that a protocol can release the request's memory between.
//! Invariant: once the task exists, a drain or the loss of the leader ends the wait without an error.

use std::time::Duration;

use bessemer_engine::{read, read_routing, read_work};
use bessemer_model::limits::INVOKE_WAIT_MAX;
use bessemer_model::work::{End, Headers, NewTask, TaskResult, TaskState, failure};
use bessemer_model::{CodeName, Millis, NotDone, ProjectId, Rejection, ScopedAction, TaskId};
use subtle::ConstantTimeEq;

use crate::caller::Caller;
use crate::command_access::may_create;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};
use crate::waiters::Seat;

const ID_PURPOSE: &str = "bessemer 2026-12-29 invocation id";
/// How soon a wait notices that this node has no leader. A task's end wakes it at once.
const HEALTH_PERIOD: Duration = Duration::from_secs(1);

/// A task to wait for. It counts towards its project's `waiters_max` until it is dropped.
pub struct PendingInvocation {
    id: String,
    project: ProjectId,
    task: TaskId,
    /// By the runtime's `elapsed`.
    until: Duration,
    _seat: Option<Seat>,
}

/// The state of an invocation at the end of a wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Invocation {
    pub id: String,
    pub code: CodeName,
    /// Its first task, or the latest retry.
    pub task: TaskId,
    pub state: TaskState,
    /// Why it did not complete. It quotes the log, so it is empty unless the caller may read that.
    pub message: Box<str>,
    /// Present if it is complete; empty if the worker wrote none.
    pub result: Option<TaskResult>,
}

/// Refuses: `WaitOutOfRange` over `INVOKE_WAIT_MAX`.
fn check_wait(wait: Millis) -> Result<(), ServiceError> {
    let max = Duration::from_millis(INVOKE_WAIT_MAX.0);
    if wait > INVOKE_WAIT_MAX { Err(ServiceError::WaitOutOfRange { max }) } else { Ok(()) }
}

fn invocation_id(key: &[u8; 32], code: &CodeName, task: TaskId) -> String {
    let mut hasher = blake3::Hasher::new_keyed(key);
    let mac = hasher.update(&task.0.to_be_bytes()).update(code.as_str().as_bytes()).finalize();
    format!("{task}-{}", &mac.to_hex()[..32])
}

impl Service {
    /// The task and its result, after waiting as `task_after` does. The result is `None` if the task
    /// has not ended, or wrote none.
    pub async fn task_result(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TaskId,
        wait: Millis,
        freshness: Freshness,
    ) -> Result<(read_work::TaskView, Option<TaskResult>), ServiceError> {
        let read = read_routing::result;
        let (task, result) = self.read_after(caller, project, id, wait, freshness, read).await?;
        let result = result.filter(|_| !task.has_error);
        Ok((task, result))
    }

    /// The exception of a task that the caller has read, as `TaskResult::ERROR_CONTENT_TYPE`.
    pub fn task_error(
        &self,
        project: &ProjectId,
        task: &read_work::TaskView,
    ) -> Result<Option<Vec<u8>>, ServiceError> {
        if !task.has_error {
            return Ok(None);
        }
        Ok(self.look(project, |rows| read_routing::result(rows, task.id))?.map(|it| it.body))
    }

    /// Submits a task as a webhook does. Refuses before that: `WaitOutOfRange`, `TooManyWaiters`.
    pub async fn invoke(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: NewTask,
        headers: Headers,
        wait: Millis,
        key: Option<&str>,
    ) -> Result<PendingInvocation, ServiceError> {
        let code = task.code.clone();
        may_create(caller, project, &task)?;
        let options = &task.options;
        // These can answer with a task that another caller has submitted.
        if options.unique.is_some() || !options.once.is_empty() || options.retry_of.is_some() {
            caller.may_do(ScopedAction::Read, project, code.as_str())?;
        }
        let submit = self.submit_webhook(caller, project, task, headers, key);
        self.start_invocation(project, &code, wait, submit).await
    }

    /// Finds an invocation by its id. Refuses: `TaskMissing` for any id that is not one of `code`.
    pub async fn resume_invocation(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeName,
        id: &str,
        wait: Millis,
    ) -> Result<PendingInvocation, ServiceError> {
        caller.may_do(ScopedAction::Invoke, project, code.as_str())?;
        self.catch_up_for(project, Freshness::Current).await?;
        let task = id.split_once('-').and_then(|(task, _)| task.parse().ok()).unwrap_or(TaskId(0));
        let pending = self.start_invocation(project, code, wait, async { Ok(task) }).await?;
        match bool::from(pending.id.as_bytes().ct_eq(id.as_bytes())) {
            true => Ok(pending),
            false => Err(Rejection::TaskMissing { task }.into()),
        }
    }

    /// Does everything that can fail before it awaits `submit`, so that a refusal leaves no task.
    pub(crate) async fn start_invocation(
        &self,
        project: &ProjectId,
        code: &CodeName,
        wait: Millis,
        submit: impl Future<Output = Result<TaskId, ServiceError>>,
    ) -> Result<PendingInvocation, ServiceError> {
        check_wait(wait)?;
        let until = self.runtime.elapsed() + Duration::from_millis(wait.0);
        let key = self.derived_key(project, ID_PURPOSE).await?;
        let _seat = match wait {
            Millis::ZERO => None,
            _ => Some(self.waiters.sit(project, self.waiters_max(project).await?)?),
        };
        let task = submit.await?;
        let id = invocation_id(&key, code, task);
        Ok(PendingInvocation { id, project: project.clone(), task, until, _seat })
    }

    /// A key that all nodes of the project's group share, and no client knows.
    pub(crate) async fn derived_key(
        &self,
        project: &ProjectId,
        purpose: &'static str,
    ) -> Result<[u8; 32], ServiceError> {
        if let Some(key) = self.look(project, |rows| read::derived_secret(rows, purpose))? {
            return Ok(key);
        }
        // The group's secret is missing from `look` until the state was first written.
        let view = self.view(project, Freshness::Current).await?;
        read::derived_secret(view.as_ref(), purpose)?
            .ok_or(ServiceError::NotDone(NotDone::NoLeader))
    }

    /// Waits until the task, or its last retry, has ended; or until the wait is over, or this node
    /// drains or loses its leader. `caller` is `None` for the sender of a signed request.
    ///
    /// Refuses: `TaskMissing` if the task is no longer retained; `Unauthorized` for a token that was
    /// revoked meanwhile.
    pub async fn await_invocation(
        &self,
        caller: Option<&Caller>,
        pending: PendingInvocation,
    ) -> Result<Invocation, ServiceError> {
        let (project, mut task) = (&pending.project, pending.task);
        let consensus = &self.groups.of_project(project).consensus;
        let mut watch = self.watched.watch(task);
        loop {
            // One look, so that the result is not removed between the two reads.
            let (found, result) = self.look(project, |rows| -> Result<_, ServiceError> {
                let found = read_work::task(rows, project, task)?;
                let found = found.ok_or(Rejection::TaskMissing { task })?;
                let is_complete = found.state == TaskState::Ended(End::Complete);
                let result = is_complete.then(|| read_routing::result(rows, task)).transpose()?;
                Ok((found, result.map(Option::unwrap_or_default)))
            })?;
            caller.map_or(Ok(()), |caller| self.check_still_current(caller))?;
            let left = pending.until.saturating_sub(self.runtime.elapsed());
            let must_stop = || self.shutting_down() || !consensus.status().health.is_healthy();
            let message = match (found.state, found.again) {
                (TaskState::Ended(End::Error | End::TimedOut), Some(again)) => {
                    (task, watch) = (again, self.watched.watch(again));
                    continue;
                }
                (TaskState::Ended(End::Complete), _) => None,
                (TaskState::Ended(_), _) => Some(failure::shown(&found.message).into()),
                _ if left.is_zero() || must_stop() => None,
                _ => {
                    self.news(&watch, left.min(HEALTH_PERIOD)).await;
                    continue;
                }
            };
            let (code, state) = (found.code_name, found.state);
            let may_read = caller.is_some_and(|caller| caller.sees(code.as_str()));
            let message = message.filter(|_| may_read).unwrap_or_default();
            return Ok(Invocation { id: pending.id.clone(), code, task, state, message, result });
        }
    }
}
