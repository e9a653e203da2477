//! A key with a backlog in one function, a key with one task in another, and the checker that they
//! take turns.
//!
//! It skips a proposal of the placer of which a part has failed, because that may be the single task.
//! A single task that was cancelled has no turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_model::{Command, Outcome, TaskId, WorkCommand, WorkOutcome};
use serde_json::json;

use super::check::Findings;
use super::{Client, new_task, project};

pub(super) const BUSY: &str = "busy";
pub(super) const QUIET: &str = "quiet";
const BACKLOG: usize = 4;

impl Client {
    /// Submits a backlog and, last in the same command, the single task. Both keys are new.
    pub(super) async fn compete_for_turns(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            let number = self.workload.uid();
            let tasks = [BUSY; BACKLOG].into_iter().chain([QUIET]).map(|code| {
                let (id, key) = (self.workload.uid().to_string(), format!("{code}-{number}"));
                new_task(code, &json!({"id": id, "key": key}))
            });
            let tasks = tasks.collect();
            self.work(WorkCommand::SubmitTasks { tasks }).await;
            self.sleep(6_000).await;
        }
    }
}

pub(super) fn check(log: &[Applied], findings: &mut Findings) {
    let (mut started, mut cancelled) = (BTreeSet::new(), BTreeSet::new());
    // For each task, all tasks of its command.
    let mut commands = BTreeMap::<TaskId, &[TaskId]>::new();
    for Applied { request, answer, .. } in log {
        match (&request.command, answer) {
            (
                Command::Work(WorkCommand::SubmitTasks { tasks }),
                Ok(Outcome::Work(WorkOutcome::Submitted { ids })),
            ) if request.project == project() && tasks[0].code.as_str() == BUSY => {
                for id in ids {
                    commands.entry(*id).or_insert(&ids[..]);
                }
            }
            (Command::Work(WorkCommand::CancelTask { task }), Ok(_)) => {
                cancelled.insert(*task);
            }
            (
                Command::Work(WorkCommand::AssignTasks { assignments }),
                Ok(Outcome::Work(WorkOutcome::Assigned { attempts })),
            ) => {
                for (one, _) in assignments.iter().zip(attempts).filter(|it| it.1.is_some()) {
                    if let Some([backlog @ .., single]) = commands.get(&one.task)
                        && attempts.iter().all(Option::is_some)
                        && !started.contains(single)
                        && !cancelled.contains(single)
                        && backlog.iter().any(|id| started.contains(id))
                    {
                        findings.count("keys took turns across functions", true);
                        findings.require(one.task == *single, || {
                            format!("{} took the turn of {single}, which has another key", one.task)
                        });
                    }
                    started.insert(one.task);
                }
            }
            _ => {}
        }
    }
}
