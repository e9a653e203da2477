//! The limits of a code package, its busiest keys, and which limit a task waits for.

use bessemer_engine::read_keys::{self, KeyView, Obstacle};
use bessemer_engine::read_running::list_held_tasks;
use bessemer_engine::read_work::{CodeView, TaskView};
use bessemer_model::work::{CodeRef, LimitsPatch, PolicyPatch};
use bessemer_model::{Millis, ProjectId, ScopedAction, WorkCommand};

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
        (patch, policy): (LimitsPatch, PolicyPatch),
        key: Option<&str>,
    ) -> Result<CodeView, ServiceError> {
        let command = WorkCommand::SetCodeLimits { code: code.clone(), patch, policy };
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

    /// Names the limit, key or rate that a waiting task waits for. The caller may read the task.
    pub async fn limit_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
    ) -> Result<Option<String>, ServiceError> {
        let (code, key) = (&task.code_name, &task.key);
        let found = self
            .look(project, |rows| read_keys::obstacle(rows, task.code, key, task.inherits_key))?;
        let Some((obstacle, shared)) = found else { return Ok(None) };
        let (owner, command, under) = match &shared {
            Some(name) => (
                format!("The shared limit {name}"),
                "limit",
                format!(" under the shared limit {name}"),
            ),
            None => (format!("The function {code}"), "code", String::new()),
        };
        let seconds =
            |until: Millis| until.0.saturating_sub(self.now(project).0).div_ceil(1_000).max(1);
        let change = format!(
            "Change it with `bessemer {command} {}`",
            if shared.is_some() { "set" } else { "limits" }
        );
        let name = shared.as_deref().unwrap_or(code.as_str());
        let resume = format!("Resume it with `bessemer {command} resume {name}`");
        // The key is a placeholder, because the user's text must not become a shell command.
        let resume_key = format!("Resume it with `bessemer {command} key {name} KEY --resume`");
        Ok(Some(match obstacle {
            Obstacle::KeyConcurrency { max, running } => {
                let holders = self.key_holders(project, task, running).await?;
                format!(
                    "The key {key:?} is at its concurrency limit of {max}{under}{holders}. {change}"
                )
            }
            Obstacle::KeyRate { rate, until } => format!(
                "The key {key:?} is at its rate limit of {rate}{under}; its next task may start \
                 within {} s. {change}",
                seconds(until)
            ),
            Obstacle::KeyPaused => format!("The key {key:?} is paused{under}. {resume_key}"),
            Obstacle::KeyBackoff { until } => format!(
                "A task has paused the key {key:?}{under} for {} s more. {resume_key}",
                seconds(until)
            ),
            Obstacle::Concurrency { max } => {
                format!("{owner} is at its concurrency limit of {max}. {change}")
            }
            Obstacle::Paused => format!("{owner} is paused. {resume}"),
            Obstacle::Claimed => format!(
                "{owner} keeps its next start for another function, whose turn it is and which \
                 waits for its other limits"
            ),
            Obstacle::Batch { waiting, size, until } => format!(
                "Its batch has {waiting} of {size} tasks, and starts when it is full or within {} s",
                seconds(until)
            ),
            Obstacle::Backoff { until } => {
                format!("{owner} was paused by a task for {} s more. {resume}", seconds(until))
            }
            Obstacle::Rate { rate, waiting } => {
                format!("{owner} has a rate limit of {rate}, with {waiting} waiting. {change}")
            }
        }))
    }

    /// A clause that names the tasks with the key's permits; empty if they have just ended.
    async fn key_holders(
        &self,
        project: &ProjectId,
        task: &TaskView,
        running: u64,
    ) -> Result<String, ServiceError> {
        let view = self.view(project, Freshness::Stale).await?;
        let is_holder =
            |held: &TaskView| held.code == task.code && held.key == task.key && !held.inherits_key;
        let held = list_held_tasks(view.as_ref(), project, &is_holder, None, HOLDERS_MAX)?;
        let ids: Vec<String> = held.iter().map(|held| held.id.to_string()).collect();
        Ok(match running.saturating_sub(ids.len() as u64) {
            _ if ids.is_empty() => String::new(),
            0 => format!(", held by {}", ids.join(", ")),
            more => format!(", held by {} and {more} more", ids.join(", ")),
        })
    }
}
