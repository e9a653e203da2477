//! A second shared limit, whose rate counts the costs of tasks, and its checker.
//!
//! One function has both limits. Another competes with it for each of them.

use std::collections::BTreeMap;

use bessemer_history::event::Applied;
use bessemer_model::work::{
    CodeRef, CodeSettings, LimitCommand, LimitsPatch, PolicyPatch, Rate, Upload,
};
use bessemer_model::{CodeName, Command, Millis, Outcome, WorkCommand, WorkOutcome};
use serde_json::json;

use super::super::check::Findings;
use super::super::{Client, new_task, pool};
use super::{FUNCTIONS, LIMIT, PREFIX};
use crate::seed::Rng;

const TOKENS: &str = "tokens";
const RATE: Rate = Rate { count: 30, period: Millis::from_secs(1), burst: 5 };
/// The function that has only `TOKENS`.
const RIVAL: &str = "quote";
/// The function that gets both limits.
const BOTH: &str = FUNCTIONS[1];

/// Most costs exceed the burst.
pub(super) fn any(rng: &mut Rng) -> u32 {
    1 + rng.below(15) as u32
}

fn with_limits(names: &str) -> PolicyPatch {
    PolicyPatch { limit: Some(Some(names.into())), ..PolicyPatch::default() }
}

impl Client {
    pub(super) async fn declare_costs(&mut self) {
        let patch = LimitsPatch { rate: Some(Some(RATE)), ..LimitsPatch::default() };
        let put = LimitCommand::Put { name: TOKENS.into(), patch, paused: None };
        self.work_there(WorkCommand::Limit(Box::new(put))).await;
        let mut settings = Box::<CodeSettings>::default();
        settings.program.command = RIVAL.into();
        settings.scheduling.defaults.pool = Some(pool());
        let upload = Box::new(Upload { policy: with_limits(TOKENS), ..Upload::default() });
        self.work_there(WorkCommand::PutCode { name: CodeName::new(RIVAL), settings, upload })
            .await;
    }

    pub(super) async fn join_second_limit(&mut self) {
        let (code, patch) = (CodeRef::Name(CodeName::new(BOTH)), LimitsPatch::default());
        let policy = with_limits(&format!("{LIMIT},{TOKENS}"));
        self.work_there(WorkCommand::SetCodeLimits { code, patch, policy }).await;
    }

    pub(super) async fn compete_for_tokens(&mut self) {
        let mut task = new_task(RIVAL, &json!({"id": self.workload.uid().to_string()}));
        task.options.cost.amount = Some(any(&mut self.rng));
        self.work_there(WorkCommand::SubmitTasks { tasks: vec![task] }).await;
    }
}

/// No task starts under `TOKENS` before the rate has paid for all starts before it.
pub(super) fn check(log: &[Applied], findings: &mut Findings) {
    let (mut tasks, mut starts, mut has_joined) = (BTreeMap::new(), Vec::new(), false);
    for Applied { request, answer, log_time, .. } in log {
        let (Command::Work(command), Ok(outcome)) = (&request.command, answer) else { continue };
        let is_own = request.project.as_str().starts_with(PREFIX);
        match (command, outcome) {
            (WorkCommand::SetCodeLimits { .. }, _) if is_own => has_joined = true,
            (
                WorkCommand::SubmitTasks { tasks: new },
                Outcome::Work(
                    WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. },
                ),
            ) if is_own => {
                for (id, task) in ids.iter().zip(new) {
                    tasks.entry(*id).or_insert(task);
                }
            }
            (
                WorkCommand::AssignTasks { assignments },
                Outcome::Work(WorkOutcome::Assigned { attempts }),
            ) => {
                for (one, _) in assignments.iter().zip(attempts).filter(|(_, it)| it.is_some()) {
                    let Some(task) = tasks.get(&one.task) else { continue };
                    if task.code.as_str() != RIVAL && !(has_joined && task.code.as_str() == BOTH) {
                        continue;
                    }
                    findings.require(has_token(&starts, *log_time), || {
                        format!("{} exceeds {RATE:?} at {log_time:?}: {starts:?}", one.task)
                    });
                    let cost = task.options.cost.amount.unwrap_or(1);
                    findings.count("debts of shared limits", cost > RATE.burst);
                    starts.push((*log_time, u64::from(cost)));
                }
            }
            _ => {}
        }
    }
}

/// Whether every period that ends `now` leaves a token. `starts` have their times and costs.
fn has_token(starts: &[(Millis, u64)], now: Millis) -> bool {
    let mut spent = 0;
    starts.iter().rev().all(|(at, cost)| {
        spent += cost;
        spent < u64::from(RATE.burst) + (now.0 - at.0) * u64::from(RATE.count) / RATE.period.0
    })
}
