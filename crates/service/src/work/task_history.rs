//! How far back the task history reaches, and the deletion of one finished task.

use bessemer_engine::read_history::{self, FunctionHistory};
use bessemer_engine::read_work;
use bessemer_model::work::CodeRef;
use bessemer_model::{AuditClass, Command, ProjectId, ScopedAction, TaskId, WorkCommand};

use super::BulkOutcome;
use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

impl Service {
    /// Of the functions that the caller may read.
    pub async fn task_history(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Vec<FunctionHistory>, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut all = read_history::by_function(view.as_ref(), project, self.now(project))?;
        all.retain(|function| caller.sees(function.name.as_str()));
        Ok(all)
    }

    /// Lets a command's retention apply to the jobs that have ended already, if the caller may delete
    /// those. Otherwise a shorter retention would be a way around the permission `erase`.
    pub(crate) fn allow_shortening(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: &mut Command,
    ) -> Result<(), ServiceError> {
        let (code, policy) = match command {
            Command::Work(WorkCommand::PutCode { name, upload, .. }) => {
                (CodeRef::Name(name.clone()), &mut upload.policy)
            }
            Command::Work(WorkCommand::SetCodeLimits { code, policy, .. }) => {
                (code.clone(), policy)
            }
            _ => return Ok(()),
        };
        if policy.keep_successes.or(policy.keep_failures).is_none() {
            return Ok(());
        }
        let name = match code {
            CodeRef::Name(name) => Some(name),
            code => {
                self.look(project, |rows| read_work::code(rows, project, &code))?.map(|it| it.name)
            }
        };
        policy.shortens_ended = name
            .is_some_and(|name| caller.may_do(ScopedAction::Erase, project, name.as_str()).is_ok());
        Ok(())
    }

    /// The audit log gets the task's id and function, and nothing of what is deleted.
    pub async fn delete_task(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.catch_up_for(project, Freshness::Current).await?;
        let found = self.look(project, |rows| read_work::task(rows, project, task))?;
        let code = found.map(|found| found.code_name.to_string()).unwrap_or_default();
        let work = async {
            self.do_work(caller, project, WorkCommand::DeleteTask { task }, key).await?;
            Ok(BulkOutcome { changed: vec![task], ..BulkOutcome::default() })
        };
        let change = Change::new(AuditClass::Bulk, "delete_task", code);
        self.audited_tasks(project, caller, change, work).await.map(drop)
    }
}
