//! Retries, cancels or deletes a list of tasks, with one command per task and one audit record.
//!
//! Invariants: repeated or concurrent requests retry a task once. A request that is known to have
//! changed a task succeeds, so that its caller and the audit log get the count.

use std::collections::BTreeSet;

use bessemer_engine::read_work::{self, TaskView};
use bessemer_model::limits::GENERATED_KEY_PREFIX;
use bessemer_model::work::TaskState;
use bessemer_model::{AuditClass, ProjectId, Rejection, ScopedAction, TaskId, WorkCommand};

use super::RetryOptions;
use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::race::all;
use crate::service::{Freshness, Service};

/// Commands of one request that are in flight at once.
const IN_FLIGHT_MAX: usize = 100;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BulkAction {
    Retry(RetryOptions),
    Cancel {
        keep_running: bool,
    },
    /// With `cancels`, unfinished tasks are cancelled first, without their hooks.
    Delete {
        cancels: bool,
    },
}

/// Each distinct task of a request is changed, skipped, kept or remaining.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BulkOutcome {
    pub changed: Vec<TaskId>,
    /// Changed tasks whose retries may start before they were due.
    pub early: u32,
    /// Tasks that are missing, or to which the action does not apply.
    pub skipped: u32,
    /// Tasks that cannot be deleted yet, each with the reason.
    pub kept: Vec<(TaskId, Rejection)>,
    /// Tasks whose command failed, and those that were not attempted after that.
    pub remaining: Vec<TaskId>,
}

impl BulkAction {
    pub const TASKS_MAX: usize = 1_000;

    fn name(&self) -> &'static str {
        match self {
            BulkAction::Retry(_) => "retry_tasks",
            BulkAction::Cancel { .. } => "cancel_tasks",
            BulkAction::Delete { .. } => "delete_tasks",
        }
    }

    fn permissions(&self) -> &'static [ScopedAction] {
        match self {
            BulkAction::Retry(_) => &[ScopedAction::ManageFunctions, ScopedAction::Invoke],
            BulkAction::Cancel { .. } => &[ScopedAction::ManageFunctions],
            BulkAction::Delete { .. } => &[ScopedAction::Erase],
        }
    }

    fn applies_to(&self, task: &TaskView) -> bool {
        let has_ended = task.ended_at.is_some();
        match self {
            BulkAction::Retry(_) => has_ended && task.again.is_none() && task.message_id.is_none(),
            BulkAction::Cancel { keep_running } => {
                !(has_ended || (*keep_running && task.state == TaskState::Running))
            }
            BulkAction::Delete { .. } => true,
        }
    }
}

impl Service {
    /// Applies `action` to at most `BulkAction::TASKS_MAX` tasks, in order. Changes nothing unless
    /// the caller has the permissions for the code packages of all of them.
    pub async fn change_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut ids: Vec<TaskId>,
        action: &BulkAction,
    ) -> Result<BulkOutcome, ServiceError> {
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(*id));
        let codes = self.authorize_tasks(caller, project, &ids, action).await;
        let codes = self.audit_if_denied(caller, project, action.name(), "", codes).await?;
        let mut change = Change::new(AuditClass::Bulk, action.name(), codes.join(","))
            .with("requested", Some(ids.len()));
        if let BulkAction::Retry(RetryOptions { pool, keeps_due, fresh, .. }) = action {
            change = change.with("pool", pool.as_ref()).with("keep_due", keeps_due.then_some(true));
            change = change.with("fresh", fresh.then_some(true));
        }
        if *action == (BulkAction::Delete { cancels: true }) {
            change = change.with("cancel", Some(true));
        }
        let work = self.change_each_task(caller, project, &ids, action);
        self.audited_tasks(project, caller, change, work).await
    }

    /// Returns the sorted names of the tasks' code packages.
    async fn authorize_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        ids: &[TaskId],
        action: &BulkAction,
    ) -> Result<Vec<String>, ServiceError> {
        for permission in action.permissions() {
            caller.check(*permission, project, None, Freshness::Current)?;
        }
        let view = self.view(project, Freshness::Current).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut codes = BTreeSet::new();
        for id in ids {
            let task = read_work::task(view.as_ref(), project, *id)?;
            codes.extend(task.map(|task| task.code_name.to_string()));
        }
        for code in &codes {
            for permission in action.permissions() {
                caller.check_found(*permission, project, code, Freshness::Current)?;
            }
        }
        Ok(codes.into_iter().collect())
    }

    async fn change_each_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        ids: &[TaskId],
        action: &BulkAction,
    ) -> Result<BulkOutcome, ServiceError> {
        let (mut outcome, mut failure) = (BulkOutcome::default(), None);
        for some in ids.chunks(IN_FLIGHT_MAX) {
            if failure.is_some() {
                outcome.remaining.extend(some);
                continue;
            }
            let changes = some.iter().map(|id| self.change_task(caller, project, *id, action));
            let results = all(changes.map(|change| Box::pin(change) as _).collect()).await;
            for (id, result) in some.iter().zip(results) {
                match result {
                    Ok(true) => {
                        outcome.changed.push(*id);
                        outcome.early += u32::from(self.starts_early(project, *id, action));
                    }
                    Ok(false) => outcome.skipped += 1,
                    Err(ServiceError::Rejected(
                        why @ (Rejection::RunBusy { .. } | Rejection::TaskGroupBusy { .. }),
                    )) if matches!(action, BulkAction::Delete { .. }) => {
                        outcome.kept.push((*id, why))
                    }
                    Err(error) => {
                        outcome.remaining.push(*id);
                        // Any other error would claim that nothing was applied.
                        if failure.is_none() || matches!(error, ServiceError::Unknown) {
                            failure = Some(error);
                        }
                    }
                }
            }
        }
        failure.filter(|_| outcome.changed.is_empty()).map_or(Ok(outcome), Err)
    }

    fn starts_early(&self, project: &ProjectId, task: TaskId, action: &BulkAction) -> bool {
        let BulkAction::Retry(RetryOptions { keeps_due: false, .. }) = action else { return false };
        let found = self.look(project, |rows| read_work::task(rows, project, task));
        matches!(found, Ok(Some(it)) if it.delay.0 > 0 && it.created_at.after(it.delay) > self.now(project))
    }

    /// Does nothing if the task has ended or is missing.
    async fn cancel_for_deletion(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
    ) -> Result<(), ServiceError> {
        let found = self.look(project, |rows| read_work::task(rows, project, task))?;
        if found.is_none_or(|found| found.ended_at.is_some()) {
            return Ok(());
        }
        match self.do_work(caller, project, WorkCommand::CancelForDeletion { task }, None).await {
            Err(ServiceError::Rejected(
                Rejection::TaskEnded { .. } | Rejection::TaskMissing { .. },
            )) => Ok(()),
            result => result,
        }
    }

    /// Returns false if the task was skipped.
    async fn change_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        action: &BulkAction,
    ) -> Result<bool, ServiceError> {
        let applies = || {
            let found = self.look(project, |rows| read_work::task(rows, project, task));
            found.map(|found| found.is_some_and(|found| action.applies_to(&found)))
        };
        if !applies()? {
            return Ok(false);
        }
        let result = match action {
            BulkAction::Retry(options) => {
                // The key depends only on the task, so requests that overlap retry it once.
                let key = format!("{GENERATED_KEY_PREFIX}bulk-retry-{task}");
                let retry = self.retry_task(caller, project, task, options.clone(), Some(&key));
                retry.await.map(|(_, existed)| !existed)
            }
            BulkAction::Cancel { .. } => {
                let cancel = WorkCommand::CancelTask { task };
                self.do_work(caller, project, cancel, None).await.map(|()| true)
            }
            BulkAction::Delete { cancels } => {
                if *cancels {
                    self.cancel_for_deletion(caller, project, task).await?;
                }
                return match self
                    .do_work(caller, project, WorkCommand::DeleteTask { task }, None)
                    .await
                {
                    Err(ServiceError::Rejected(Rejection::TaskMissing { .. })) => Ok(false),
                    result => result.map(|()| true),
                };
            }
        };
        match result {
            Err(ServiceError::Rejected(
                Rejection::CodeMissing { .. } | Rejection::RunBusy { .. },
            )) => Ok(false),
            Err(ServiceError::Rejected(_)) if !applies()? => Ok(false),
            result => result,
        }
    }
}
