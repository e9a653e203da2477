//! Counts the tasks that wait on older revisions, and moves them to the newest one.
//!
//! Invariant: only a caller who could cancel those tasks and submit them again may move them.

use bessemer_engine::read_backlog;
use bessemer_engine::read_work::{self, CodeView, Page, TaskView};
use bessemer_model::ScopedAction::{Invoke, ManageFunctions};
use bessemer_model::work::{CodeRef, CodeSettings, Upload};
use bessemer_model::{CodeId, CodeName, ProjectId, Rejection, WorkCommand, WorkOutcome};

use crate::caller::Caller;
use crate::command_access::may_invoke;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// Tasks that one slice of the search for pools reads.
const SLICE_TASKS: usize = 2_000;

impl Service {
    /// Atomically moves the code's waiting and delayed tasks, and later retries of its running ones.
    /// Returns the newest revision and the number of tasks that changed to it.
    pub async fn move_waiting_tasks(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: CodeRef,
        key: Option<&str>,
    ) -> Result<(u32, u64), ServiceError> {
        match self.work(caller, project, WorkCommand::MoveWaitingTasks { code }, key).await? {
            WorkOutcome::TasksMoved { revision, tasks } => Ok((revision, tasks)),
            _ => mismatched("MoveWaitingTasks"),
        }
    }

    /// In this node's state. The caller may read or deploy the code.
    pub fn waiting_on_older_revisions(
        &self,
        project: &ProjectId,
        code: CodeId,
    ) -> Result<u64, ServiceError> {
        Ok(self.look(project, |rows| read_backlog::waiting_older(rows, code))?)
    }

    /// `may_move`, if an upload with `settings` moves tasks that were pinned to their revision.
    pub(crate) async fn may_move_by_upload(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &CodeName,
        settings: &CodeSettings,
        upload: &Upload,
    ) -> Result<(), ServiceError> {
        let code = CodeRef::Name(name.clone());
        let mut moves = upload.moves_waiting;
        if !moves
            && settings.scheduling.runs_latest()
            && !settings.program.on_workers
            && caller.permissions().is_some()
        {
            moves = self.current_code(project, &code).await?.is_some_and(|before| {
                before.settings.scheduling.is_pinned() && before.waiting + before.running > 0
            });
        }
        if moves { self.may_move(caller, project, &code).await } else { Ok(()) }
    }

    pub(crate) async fn may_move(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
    ) -> Result<(), ServiceError> {
        caller.check(ManageFunctions, project, None, Freshness::Current)?;
        let found = self.current_code(project, code).await?;
        let name = match (code, &found) {
            (CodeRef::Name(name), _) | (_, Some(CodeView { name, .. })) => name,
            (CodeRef::Id(id), None) => {
                return Err(Rejection::CodeMissing { code: id.to_string().into() }.into());
            }
        };
        caller.may_do(ManageFunctions, project, name.as_str())?;
        caller.may_do(Invoke, project, name.as_str())?;
        let all_pools = "invoke:pool:*".parse().expect("it is a valid permission");
        match found.filter(|_| !caller.holds_in(project, &all_pools)) {
            Some(found) => self.may_use_pools(caller, project, &found).await,
            None => Ok(()),
        }
    }

    /// Checks the pool of each unfinished task. No index has those of delayed tasks, so this reads
    /// the project's tasks back to the code's oldest unfinished one.
    async fn may_use_pools(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeView,
    ) -> Result<(), ServiceError> {
        let (view, id) = (self.view(project, Freshness::Stale).await?, code.id);
        let frozen = read_work::code(view.as_ref(), project, &CodeRef::Id(id))?;
        let (mut left, mut after) = (frozen.map_or(0, |code| code.waiting + code.running), None);
        while left > 0 {
            let (view, owner) = (view.clone(), project.clone());
            let slice = move || {
                let wanted = |task: &TaskView| task.code == id && task.ended_at.is_none();
                let page = Page { after, ..Page::first(SLICE_TASKS) };
                read_work::list_tasks(view.as_ref(), &owner, &wanted, &page, SLICE_TASKS)
            };
            let (tasks, next) = self.paced(project, slice).await??;
            // The caller could start a task in the default pool by naming none.
            let default = code.settings.scheduling.defaults.pool.as_ref();
            for task in tasks.iter().filter(|task| Some(&task.pool) != default) {
                may_invoke(caller, project, &code.name, &task.pool)?;
            }
            left = next.map_or(0, |_| left.saturating_sub(tasks.len() as u64));
            after = next;
        }
        Ok(())
    }

    async fn current_code(
        &self,
        project: &ProjectId,
        code: &CodeRef,
    ) -> Result<Option<CodeView>, ServiceError> {
        self.catch_up_for(project, Freshness::Current).await?;
        Ok(self.look(project, |rows| read_work::code(rows, project, code))?)
    }
}
