//! Verdicts on the tasks of `--smoke`.
//!
//! Invariant: a runner passes only if the task ran on that runner and printed its payload.

use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{Pool, RunnerInfo, RunnerState, Task, TaskState};

use crate::{Check, Finding, Status};

const CHECK: Check = Check::SMOKE_TASK;
const EXAMINE: &str = "Read its log, and run `bessemer doctor --config FILE` on its machine";
const WAIT: &str = "Run the command again, with a longer --smoke-timeout-secs";

/// Why a runner gets no task, if it gets none.
pub fn excluded(runner: &RunnerInfo) -> Option<Finding> {
    let name = &runner.name;
    let fact = |why: &str| format!("runner {name}: not tested: it {why}");
    Some(match runner.state() {
        RunnerState::Active | RunnerState::Unspecified => return None,
        RunnerState::Draining | RunnerState::Drained if !runner.drained => {
            CHECK.unused(fact("is shutting down"))
        }
        RunnerState::Draining | RunnerState::Drained => CHECK.unknown(
            fact("is drained"),
            format!("After the maintenance, run `bessemer runner undrain {name}`"),
        ),
        // A node may offer none by design, and has findings of its own otherwise.
        RunnerState::Unavailable if name.starts_with("node-") => {
            CHECK.unused(fact("offers no slots"))
        }
        RunnerState::Unavailable => CHECK.unknown(fact("offers no slots"), EXAMINE),
        RunnerState::Stopped => CHECK.unused(fact("has stopped")),
        RunnerState::Lost => CHECK.unused(fact("is lost")),
    })
}

/// What is known of one runner's task.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    pub runner: RunnerInfo,
    pub task: Task,
    /// Why the runner could not prepare it. The task shows that only until it is given back.
    pub obstacle: String,
    /// Whether its log has its payload.
    pub has_output: bool,
}

impl Trial {
    /// Records the task's newest state.
    pub fn observe(&mut self, task: Task) {
        if !task.message.is_empty() && !is_fetching(&task) {
            self.obstacle.clone_from(&task.message);
        }
        self.task = task;
    }

    /// `None` while waiting longer could change it.
    pub fn verdict(&self) -> Option<Finding> {
        let Trial { runner, task, obstacle, has_output } = self;
        if let Some(other) = task.attempts.iter().find(|attempt| attempt.runner != runner.name) {
            return Some(self.named(CHECK.unknown(
                format!("not tested: the leader gave its task to {}", other.runner),
                "Run the command again, and report a bug if this repeats",
            )));
        }
        let was_returned = task.attempts.iter().any(|attempt| attempt.lost);
        Some(self.named(match task.state() {
            TaskState::Complete if *has_output => {
                CHECK.ok(format!("ran a task in pool {}", task.pool))
            }
            TaskState::Complete => {
                CHECK.failure("the task completed without printing its payload", EXAMINE)
            }
            TaskState::Error => failed("failed", &task.message),
            TaskState::TimedOut | TaskState::Cancelled => {
                CHECK.failure(format!("the task ended as {}", task.state().word()), EXAMINE)
            }
            _ if was_returned && !obstacle.is_empty() => failed("did not start", obstacle),
            _ => return None,
        }))
    }

    /// The verdict when time is up. `hint` is that of `task explain`.
    pub fn overdue(&self, pools: &[Pool], hint: &str) -> Finding {
        let Trial { runner, task, obstacle, .. } = self;
        let is_reserved = |pool: &Pool| {
            runner.pools == [pool.name.as_str()]
                && pool.slots.saturating_sub(pool.used) <= pool.reserved.values().sum()
        };
        let lost = task.attempts.iter().rfind(|attempt| attempt.lost);
        self.named(if !obstacle.is_empty() {
            failed("did not start", obstacle)
        } else if let Some(attempt) = lost {
            failed("was lost", attempt.lost_reason.as_deref().unwrap_or("no reason is recorded"))
        } else if is_fetching(task) {
            CHECK.unknown(format!("the task has not started yet: {}", task.message), WAIT)
        } else if task.state() != TaskState::Waiting {
            CHECK.failure(format!("the task is still {}", task.state().word()), EXAMINE)
        } else if let Some(finding) = excluded(runner) {
            return finding;
        } else if runner.used >= runner.slots {
            CHECK.unknown("not tested: all of its slots are in use", WAIT)
        } else if pools.iter().any(is_reserved) {
            CHECK.unknown(
                format!("not tested: the free slots of pool {} are reserved", task.pool),
                "Run a task in a project that has a reservation: see `bessemer pool list`",
            )
        } else if !hint.is_empty() {
            CHECK.quoting(Status::Skipped, &format!("not tested: {hint}"), WAIT)
        } else if runner.used > 0 {
            CHECK.unknown("not tested: other tasks hold its slots in this Raft group", WAIT)
        } else {
            CHECK.failure("it is idle, but the leader assigned it no task", EXAMINE)
        })
    }

    fn named(&self, finding: Finding) -> Finding {
        Finding { message: format!("runner {}: {}", self.runner.name, finding.message), ..finding }
    }
}

fn is_fetching(task: &Task) -> bool {
    task.message.starts_with("Fetching image")
}

fn failed(how: &str, why: &str) -> Finding {
    CHECK.quoting(Status::Failure, &format!("the task {how}: {why}"), EXAMINE)
}
