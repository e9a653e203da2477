//! Runners of both architectures, and the checker that native code ran only on its own.

use std::collections::BTreeMap;

use bessemer_history::event::Applied;
use bessemer_model::work::Architecture::{self, Aarch64, X86_64};
use bessemer_model::{Command, Outcome, RunnerId, TaskId, WorkCommand, WorkOutcome};

use super::check::Findings;
use super::project;
use super::revisions::REVISED;
use super::runners::runner_id;

/// What a revision may require, and what each runner reports, by its number.
pub(super) const ALL: [Option<Architecture>; 3] = [Some(X86_64), Some(Aarch64), None];

pub(super) fn of(runner: &RunnerId) -> Option<Architecture> {
    (0..).zip(ALL).find(|(number, _)| runner_id(*number, None) == *runner)?.1
}

/// `ran` has the revision of each task's last attempt.
pub fn check(log: &[Applied], ran: &BTreeMap<TaskId, u32>, findings: &mut Findings) {
    let (mut required, mut reported, mut placed) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for Applied { request, answer, .. } in log {
        let (Command::Work(command), Ok(Outcome::Work(outcome))) = (&request.command, answer)
        else {
            continue;
        };
        match (command, outcome) {
            (
                WorkCommand::PutCode { name, settings, .. },
                WorkOutcome::CodePut { revision, .. },
            ) if request.project == project() && name.as_str() == REVISED => {
                required.extend(settings.scheduling.architecture.map(|it| (*revision, it)));
            }
            (
                WorkCommand::JoinRunner { runner, capabilities: Some(known), .. },
                WorkOutcome::RunnerJoined { incarnation: Some(_) },
            ) => {
                reported.insert(runner, known.architecture);
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, _) in assignments.iter().zip(attempts).filter(|it| it.1.is_some()) {
                    placed.insert(one.task, reported.get(&one.runner).copied().flatten());
                }
            }
            _ => {}
        }
    }
    for (task, reported) in placed {
        if let Some(required) = ran.get(&task).and_then(|revision| required.get(revision)) {
            findings.count("native tasks placed", true);
            findings.require(reported.unwrap_or(X86_64) == *required, || {
                format!("task {task} needs {required}, and its runner reported {reported:?}")
            });
        }
    }
}
