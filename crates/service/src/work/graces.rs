//! The graces of lost workers and runners: which tasks they hold up, and ending them early.

use bessemer_engine::read_graces::{self, KeptTask, LostRunner};
use bessemer_engine::read_keys::{self, Obstacle};
use bessemer_engine::read_work::{self, RunnerView, TaskView};
use bessemer_engine::read_workers;
use bessemer_model::units::TimeSpan;
use bessemer_model::work::grace::GRACE_MAX;
use bessemer_model::{
    AuditClass, Command, Millis, ProjectId, Rejection, RunnerId, ScopedAction, TaskId, WorkCommand,
};

use crate::audit::Change;
use crate::caller::Caller;
use crate::command_access::may_do_all;
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::service::{Freshness, Service, project_missing};

impl Service {
    /// Treats the tasks of a lost runner as lost at once, and returns their number. For operators.
    /// Refuses: `RunnerMissing`, `RunnerConnected`.
    pub async fn end_runner_graces(
        &self,
        caller: &Caller,
        runner: &RunnerId,
    ) -> Result<u32, ServiceError> {
        caller.may_operate()?;
        let end = async {
            let mut found = Vec::new();
            for group in self.groups.all() {
                self.catch_up(group, Freshness::Current).await?;
                let mut all = group.consensus.find(read_work::runners)?.into_iter();
                found.extend(all.find(|view| view.id == *runner).map(|view| (group, view)));
            }
            self.end_graces(runner, &found).await
        };
        self.audited(caller, Change::new(AuditClass::Cluster, "end_runner_graces", runner), end)
            .await
    }

    /// The same for a project's worker, whose name lacks the project's prefix. It needs `manage:*`.
    pub async fn end_worker_graces(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
    ) -> Result<u32, ServiceError> {
        let end = async {
            may_do_all(caller, project, ScopedAction::Manage)?;
            let view = self.view(project, Freshness::Current).await?;
            let number = read_workers::project_number(view.as_ref(), project)?;
            let number = number.ok_or_else(|| project_missing(project))?;
            let (id, group) = (RunnerId::of_worker(number, name), self.groups.of_project(project));
            if read_graces::has_departed(view.as_ref(), &id)? {
                return Ok(0);
            }
            let all = read_workers::with_disconnected(view.as_ref(), number)?.into_iter();
            let found = Vec::from_iter(all.filter(|view| view.id == id).map(|view| (group, view)));
            self.end_graces(&RunnerId::new(name), &found).await
        };
        let change = Change::new(AuditClass::Resources, "end_worker_graces", name);
        self.audited_in(project, caller, change, end).await
    }

    /// `found` is the runner in each group that knows it.
    async fn end_graces(
        &self,
        name: &RunnerId,
        found: &[(&Group, RunnerView)],
    ) -> Result<u32, ServiceError> {
        let connected = || Rejection::RunnerConnected { runner: name.clone() }.into();
        if found.is_empty() {
            return Err(Rejection::RunnerMissing { runner: name.clone() }.into());
        }
        if found.iter().any(|(_, runner)| !runner.lost) {
            return Err(connected());
        }
        for (group, RunnerView { id, joins, .. }) in found {
            let end = WorkCommand::EndGrace { runner: id.clone(), joins: *joins, grace: GRACE_MAX };
            self.propose_in([*group].into_iter(), || Command::Work(end.clone())).await?;
            // The command does nothing if the runner has joined in the meantime.
            let all = group.consensus.find(read_workers::with_runners)?;
            if all.iter().any(|now| now.id == *id && now.joins != *joins && now.tasks() > 0) {
                return Err(connected());
            }
        }
        Ok(found.iter().map(|(_, runner)| runner.tasks()).sum())
    }

    /// Says so if only its grace keeps an assigned task from being lost.
    pub fn grace_hint(
        &self,
        project: &ProjectId,
        task: TaskId,
    ) -> Result<Option<String>, ServiceError> {
        Ok(self.find_kept(project, |kept| kept.id == task)?.map(|(runner, kept)| {
            let (kind, name) = kind_and_name(&runner);
            format!(
                "Its {kind} {name} is lost, and may still be running it. {}",
                advice(&runner, kept.grace)
            )
        }))
    }

    /// Says so if a waiting task's concurrency limit is full, and a lost worker holds a part of it.
    /// `is_code_full` is whether the limit of its own code package is.
    pub fn lost_holder_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
        is_code_full: bool,
    ) -> Result<Option<String>, ServiceError> {
        let obstacle = self.look(project, |rows| {
            read_keys::obstacle(rows, task.code, &task.key, task.inherits_key)
        })?;
        let (is_of_key, shared) = match obstacle {
            _ if is_code_full => (false, None),
            Some((Obstacle::KeyConcurrency { .. }, shared)) => (true, shared),
            Some((Obstacle::Concurrency { .. }, shared)) => (false, shared),
            Some(_) | None => return Ok(None),
        };
        let limit = match shared {
            Some(name) => {
                self.look(project, |rows| read_graces::limit_of(rows, task.code, &name))?
            }
            None => None,
        };
        let competes = |kept: &KeptTask| {
            let has_limit = limit.map_or(kept.code == task.code, |it| kept.limits.contains(&it));
            has_limit && (!is_of_key || *kept.key == *task.key)
        };
        Ok(self.find_kept(project, competes)?.map(|(runner, kept)| {
            let (kind, name) = kind_and_name(&runner);
            format!(
                "Its concurrency limit is full, because task {} counts towards it on the lost \
                 {kind} {name}. {}",
                kept.id,
                advice(&runner, kept.grace)
            )
        }))
    }

    /// The first task in a grace that `is_wanted`, with its runner.
    fn find_kept(
        &self,
        project: &ProjectId,
        is_wanted: impl Fn(&KeptTask) -> bool,
    ) -> Result<Option<(RunnerId, KeptTask)>, ServiceError> {
        let number = self.look(project, |rows| read_workers::project_number(rows, project))?;
        let number = number.ok_or_else(|| project_missing(project))?;
        let lost = self.look(project, |rows| read_graces::lost_runners(rows, number))?;
        Ok(lost.into_iter().find_map(|LostRunner { id, tasks, .. }| {
            Some((id, tasks.into_iter().find(&is_wanted)?))
        }))
    }
}

/// `worker` or `runner`, and the name by which users know it.
pub(crate) fn kind_and_name(runner: &RunnerId) -> (&'static str, &str) {
    runner.as_worker().map_or(("runner", runner.as_str()), |(_, name)| ("worker", name))
}

/// How long the cluster waits for a lost runner, and how to shorten that. The last sentence has no
/// full stop.
pub(crate) fn advice(runner: &RunnerId, grace: Millis) -> String {
    let flag = if runner.as_worker().is_some() { " --worker" } else { "" };
    // The name is a placeholder, because a worker's own text must not become a shell command.
    format!(
        "The cluster waits up to {} after the lease for it to reconnect. If its machine is dead, run \
         `bessemer runner end-graces{flag} NAME`",
        TimeSpan(Millis::from_secs(grace.0.div_ceil(1_000)))
    )
}
