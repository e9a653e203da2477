//! Destination rules that come and go while workers run, and their checker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_model::egress::{Action, EgressCommand, EgressReport, EgressRules};
use bessemer_model::{CodeName, Command, Outcome, RunnerId, TaskId, WorkCommand, WorkOutcome};

use super::check::Findings;
use super::{Client, project};

/// A worker's report. It captures connections in every other start.
pub(super) fn report(runner: &RunnerId, boot: u64) -> Option<EgressReport> {
    runner.as_worker()?;
    let enforces = !boot.is_multiple_of(2);
    Some(EgressReport { revision: u64::MAX, enforces, ..EgressReport::default() })
}

impl Client {
    /// Gives the project rules for short periods, in which only capturing workers run its tasks.
    pub(super) async fn toggle_rules(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            for (default, after_ms_max) in [(Action::Deny, 6_000), (Action::Allow, 1_000)] {
                self.sleep(after_ms_max).await;
                let rules = EgressRules { rules: Vec::new(), default };
                self.send(Command::Egress(EgressCommand::SetRules { rules }), None).await;
            }
        }
    }
}

/// While the project has rules, its tasks start only on workers that capture connections.
/// `codes` has the project's tasks.
pub(super) fn check(log: &[Applied], codes: &BTreeMap<TaskId, CodeName>, findings: &mut Findings) {
    let (mut has_rules, mut captures, mut keys) = (false, BTreeMap::new(), BTreeSet::new());
    for Applied { request, answer, .. } in log {
        match (&request.command, answer) {
            // A repeated idempotency key repeats the outcome, and changes nothing.
            (Command::Egress(EgressCommand::SetRules { rules }), Ok(_))
                if request.project == project()
                    && keys.insert(request.retry.as_ref().map(|it| &it.key)) =>
            {
                has_rules = !rules.is_empty();
            }
            (
                Command::Work(WorkCommand::JoinRunner {
                    runner, capabilities: Some(known), ..
                }),
                Ok(Outcome::Work(WorkOutcome::RunnerJoined { incarnation: Some(_) })),
            ) => {
                captures.insert(runner, known.egress.as_ref().is_some_and(|it| it.enforces));
            }
            (
                Command::Work(WorkCommand::AssignTasks { assignments }),
                Ok(Outcome::Work(WorkOutcome::Assigned { attempts })),
            ) if has_rules => {
                let started = assignments.iter().zip(attempts).filter(|(_, it)| it.is_some());
                for (one, _) in started.filter(|(one, _)| codes.contains_key(&one.task)) {
                    findings.count("tasks started on capturing workers", true);
                    findings.require(captures.get(&one.runner) == Some(&true), || {
                        format!(
                            "task {} started on {}, which enforces no rules",
                            one.task, one.runner
                        )
                    });
                }
            }
            _ => {}
        }
    }
}
