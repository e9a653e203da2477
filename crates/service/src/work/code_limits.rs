//! The limits of a code package, its busiest keys, and which limit a task waits for.

use bessemer_engine::read_keys::{self, KeyView, Obstacle};
use bessemer_engine::read_running::list_held_tasks;
use bessemer_engine::read_work::{CodeView, TaskView};
use bessemer_model::work::{CodeRef, LimitsPatch};
use bessemer_model::{ProjectId, ScopedAction, WorkCommand};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// Running tasks of a key that a hint names.
const HOLDERS_MAX: usize = 5;

impl Service {
    /// Changes limits without a revision, and returns the code package as it is afterwards.
    pub async fn set_code_limits(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: CodeRef,
        patch: LimitsPatch,
        key: Option<&str>,
    ) -> Result<CodeView, ServiceError> {
        let command = WorkCommand::SetCodeLimits { code: code.clone(), patch };
        self.do_work(caller, project, command, key).await?;
        self.code_for(caller, ScopedAction::Deploy, project, &code, Freshness::Stale).await
    }

    /// Up to `count` keys as `read_keys::busiest` finds them, and the number of all active keys.
    pub async fn busiest_keys(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
        count: usize,
        freshness: Freshness,
    ) -> Result<(Vec<KeyView>, u64), ServiceError> {
        let code = self.code(caller, project, code, freshness).await?.id;
        let view = self.view(project, Freshness::Stale).await?;
        let keys = read_keys::busiest(view.as_ref(), code, count)?;
        Ok((keys, read_keys::active(view.as_ref(), code)?))
    }

    /// Names the key or rate that a waiting task waits for. The caller may read the task.
    pub async fn limit_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
    ) -> Result<Option<String>, ServiceError> {
        let (code, key) = (&task.code_name, &task.key);
        let fact = match self.look(project, |rows| read_keys::obstacle(rows, task.code, key))? {
            None => return Ok(None),
            Some(Obstacle::KeyConcurrency { max, running }) => {
                let holders = self.key_holders(project, task, running).await?;
                format!("The key {key:?} is at its concurrency limit of {max}{holders}")
            }
            Some(Obstacle::KeyRate { rate, until }) => {
                let seconds = until.0.saturating_sub(self.now(project).0).div_ceil(1_000).max(1);
                format!(
                    "The key {key:?} is at its rate limit of {rate}; its next task may start \
                     within {seconds} s"
                )
            }
            Some(Obstacle::Rate { rate, waiting }) => {
                format!("The code {code} has a rate limit of {rate}, with {waiting} waiting")
            }
        };
        Ok(Some(format!("{fact}. Change it with `bessemer code limits`")))
    }

    /// A clause that names the tasks with the key's permits; empty if they have just ended.
    async fn key_holders(
        &self,
        project: &ProjectId,
        task: &TaskView,
        running: u64,
    ) -> Result<String, ServiceError> {
        let view = self.view(project, Freshness::Stale).await?;
        let is_holder = |held: &TaskView| held.code == task.code && held.key == task.key;
        let held = list_held_tasks(view.as_ref(), project, &is_holder, None, HOLDERS_MAX)?;
        let ids: Vec<String> = held.iter().map(|held| held.id.to_string()).collect();
        Ok(match running.saturating_sub(ids.len() as u64) {
            _ if ids.is_empty() => String::new(),
            0 => format!(", held by {}", ids.join(", ")),
            more => format!(", held by {} and {more} more", ids.join(", ")),
        })
    }
}
