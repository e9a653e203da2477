//! Drains and the cluster-wide pause: no task and no push delivery starts while they forbid it.
//!
//! Not here: that work starts again afterwards. The liveness checks show that.

use std::collections::BTreeSet;

use bessemer_model::work::MessageTask;
use bessemer_model::{ClusterCommand, Command, Outcome, RunnerId, WorkCommand, WorkOutcome};

#[derive(Clone, Debug, Default)]
pub(super) struct Maintenance {
    tasks_paused: bool,
    pushes_paused: bool,
    drained: BTreeSet<RunnerId>,
    /// Runners that the leader has tried to declare lost since their last join.
    suspected: BTreeSet<RunnerId>,
}

impl Maintenance {
    /// Follows an applied command, and removes from its outcome what must not have started.
    pub fn apply(&mut self, command: &Command, outcome: &mut Outcome) {
        match (command, outcome) {
            (Command::Cluster(ClusterCommand::Pause { tasks, pushes }), _) => {
                self.tasks_paused = tasks.unwrap_or(self.tasks_paused);
                self.pushes_paused = pushes.unwrap_or(self.pushes_paused);
            }
            (Command::Work(WorkCommand::DrainRunner { runner, drained: true }), _) => {
                self.drained.insert(runner.clone());
            }
            (Command::Work(WorkCommand::DrainRunner { runner, drained: false }), _) => {
                self.drained.remove(runner);
            }
            (Command::Work(WorkCommand::LoseRunner { runner, .. }), _) => {
                self.suspected.insert(runner.clone());
            }
            (Command::Work(command), Outcome::Work(outcome)) => self.work(command, outcome),
            (_, Outcome::Dispatched(dispatched)) if self.pushes_paused => dispatched.leases.clear(),
            _ => {}
        }
    }

    fn work(&mut self, command: &WorkCommand, outcome: &mut WorkOutcome) {
        match (command, outcome) {
            (WorkCommand::JoinRunner { runner, .. }, WorkOutcome::RunnerJoined { incarnation }) => {
                // Back in its first incarnation, it may have been forgotten with its drain.
                let was_suspected = incarnation.is_some() && self.suspected.remove(runner);
                if was_suspected && *incarnation == Some(1) {
                    self.drained.remove(runner);
                }
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    attempt.take_if(|_| self.forbids(&one.runner));
                }
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                for (slot, task) in slots.iter().zip(tasks) {
                    if self.forbids(&slot.runner) {
                        *task = MessageTask::Refused;
                    }
                }
            }
            _ => {}
        }
    }

    fn forbids(&self, runner: &RunnerId) -> bool {
        self.tasks_paused || self.drained.contains(runner)
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::TaskId;
    use bessemer_model::work::Assignment;

    use super::*;

    #[test]
    fn an_assignment_during_a_drain_or_a_pause_is_not_accepted() {
        let mut model = Maintenance::default();
        let mut after = |command: Command| {
            model.apply(&command, &mut Outcome::Done);
            let to = |name| Assignment {
                task: TaskId(1),
                runner: RunnerId::new(name),
                incarnation: 1,
                slot: None,
            };
            let assign = WorkCommand::AssignTasks { assignments: vec![to("a"), to("b")] };
            let mut outcome = WorkOutcome::Assigned { attempts: vec![Some(1); 2] };
            model.work(&assign, &mut outcome);
            outcome
        };
        let drain = |drained| {
            Command::Work(WorkCommand::DrainRunner { runner: RunnerId::new("a"), drained })
        };
        let pause = |tasks| Command::Cluster(ClusterCommand::Pause { tasks, pushes: Some(true) });
        let assigned =
            |attempts: [Option<u32>; 2]| WorkOutcome::Assigned { attempts: attempts.into() };
        assert_eq!(after(drain(true)), assigned([None, Some(1)]));
        assert_eq!(after(drain(false)), assigned([Some(1), Some(1)]));
        assert_eq!(after(pause(None)), assigned([Some(1), Some(1)]));
        assert_eq!(after(pause(Some(true))), assigned([None, None]));
    }
}
