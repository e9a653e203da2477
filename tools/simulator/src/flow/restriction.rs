//! A second pool, which an operator restricts and opens while tasks arrive, and its checker.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_model::work::{NewTask, PoolSettings};
use bessemer_model::{Command, Millis, Outcome, PoolName, ProjectId, WorkCommand, WorkOutcome};
use serde_json::json;

use super::check::Findings;
use super::{Client, new_task, project};

/// The name of the pool, and of the code package whose tasks use it.
pub(super) const RESTRICTED: &str = "restricted";
const OTHER_PROJECT: &str = "elsewhere";

impl Client {
    /// Changes the restriction until virtual time `until`, and then admits the project.
    pub(super) async fn restrict(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            // With the delay, an accepted task often becomes due in a closed pool.
            let task = NewTask {
                pool: PoolName::new(RESTRICTED),
                delay: Millis(self.rng.below(1_000)),
                ..new_task(RESTRICTED, &json!({"id": self.workload.uid().to_string()}))
            };
            self.work(WorkCommand::SubmitTasks { tasks: vec![task] }).await;
            let choices = [ProjectId::new(OTHER_PROJECT), ProjectId::new(""), project()];
            let only = self.rng.pick(&choices).clone();
            self.restrict_to(only).await;
            self.sleep(3_000).await;
        }
        self.restrict_to(project()).await;
    }

    async fn restrict_to(&mut self, only: ProjectId) {
        let settings = PoolSettings { project_only: Some(only), ..PoolSettings::default() };
        self.work(WorkCommand::PutPool { pool: PoolName::new(RESTRICTED), settings }).await;
    }
}

/// While the pool belongs to another project, no task is accepted for it, and none is assigned.
pub(super) fn check(log: &[Applied], findings: &mut Findings) {
    let (mut is_closed, mut tasks, mut applied) = (false, Vec::new(), BTreeSet::new());
    for Applied { request, answer, .. } in log {
        let Command::Work(command) = &request.command else { continue };
        // A repeated idempotency key repeats the outcome, and changes nothing.
        if answer.is_ok() && request.retry.as_ref().is_some_and(|it| !applied.insert(&it.key)) {
            continue;
        }
        match (command, answer) {
            (WorkCommand::PutPool { pool, settings }, Ok(_)) if pool.as_str() == RESTRICTED => {
                is_closed = settings.project_only == Some(ProjectId::new(OTHER_PROJECT));
            }
            (WorkCommand::SubmitTasks { tasks: new }, _)
                if new.iter().any(|task| task.pool.as_str() == RESTRICTED) =>
            {
                findings.require(answer.is_err() == is_closed, || {
                    format!("{answer:?} for a task of a pool with is_closed = {is_closed}")
                });
                findings.count("tasks refused by a restricted pool", is_closed);
                if let Ok(Outcome::Work(WorkOutcome::Submitted { ids })) = answer {
                    tasks.extend_from_slice(ids);
                }
            }
            (
                WorkCommand::AssignTasks { assignments },
                Ok(Outcome::Work(WorkOutcome::Assigned { attempts })),
            ) if is_closed => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    findings.require(attempt.is_none() || !tasks.contains(&one.task), || {
                        format!("task {} was assigned in another project's pool", one.task)
                    });
                }
            }
            _ => {}
        }
    }
}
