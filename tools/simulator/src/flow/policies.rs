//! Two functions with a shared limit and a short retention, whose tasks are deleted and submitted
//! again, and their checker.
//!
//! They have their own project, because the other checkers need every task to stay in the history.

mod costs;
mod jobs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_engine::read_work::{self, Page};
use bessemer_history::event::Applied;
use bessemer_model::work::{
    Cause, CodeSettings, EarlyId, End, Event, KeyPatch, LimitCommand, LimitScope, LimitsPatch,
    NewTask, PolicyPatch, Program, Upload,
};
use bessemer_model::{
    CodeName, Command, Millis, Outcome, ProjectId, Quota, Request, RetryKey, RunnerId, TaskId,
    WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_service::group_of;
use serde_json::json;

use super::check::Findings;
use super::history::{self, lost_runner};
use super::{Client, new_task, pool, raft_group};
use crate::retention::pass_time;

const PREFIX: &str = "policies-";
const LIMIT: &str = "api";
const FUNCTIONS: [&str; 2] = ["charge", "refund"];
const CONCURRENCY: usize = 3;
/// Each key with its concurrency. The first has its own value.
const KEYS: [(&str, usize); 3] = [("large", 2), ("a", 1), ("b", 1)];
const KEEP_SUCCESSES: Millis = Millis::from_secs(60);
const KEEP_FAILURES: Millis = Millis::from_secs(86_400);

/// The first such project in the Raft group of the flow workload, whose runners it shares.
fn project(groups: usize) -> ProjectId {
    let mut all = (0..).map(|number| ProjectId::new(format!("{PREFIX}{number}")));
    all.find(|id| group_of(id, groups) == raft_group(groups)).expect("every group gets projects")
}

/// Whether the function is under `LIMIT`.
fn is_limited(function: &CodeName) -> bool {
    FUNCTIONS.contains(&function.as_str())
}

fn kept(rows: &dyn KvRead, project: &ProjectId) -> Result<Vec<read_work::TaskView>, Fault> {
    Ok(read_work::list_tasks(rows, project, &|_| true, &Page::first(usize::MAX), usize::MAX)?.0)
}

impl Client {
    /// Submits and deletes tasks until virtual time `until`, and returns when they have ended.
    pub(super) async fn use_policies(mut self, until: Duration) {
        self.declare_policies().await;
        self.declare_jobs().await;
        self.declare_costs().await;
        let mut submitted: Vec<(TaskId, NewTask)> = Vec::new();
        self.join_second_limit().await;
        while self.workload.sim.now() < until {
            let tasks = Vec::from_iter((0..3).map(|_| {
                let (id, (key, _)) = (self.workload.uid().to_string(), self.rng.pick(&KEYS));
                let mut task =
                    new_task(self.rng.pick::<&str>(&FUNCTIONS), &json!({"id": id, "key": key}));
                task.options.once = id.into();
                if *self.rng.pick(&[true, false, false, false]) {
                    task.options.inherited_key = std::mem::take(&mut task.options.key);
                }
                task.options.cost.amount = Some(costs::any(&mut self.rng));
                // Few ids, so that they also move from task to task.
                let early_id = EarlyId([self.rng.below(40) as u8; 11]);
                task.options.early_id = Some(early_id).filter(|id| id.0[0] < 10);
                task
            }));
            let outcome = self.work_there(WorkCommand::SubmitTasks { tasks: tasks.clone() }).await;
            if let Some(Outcome::Work(WorkOutcome::Submitted { ids })) = outcome {
                submitted.extend(ids.into_iter().zip(tasks));
                let (task, again) = self.rng.pick(&submitted).clone();
                self.work_there(WorkCommand::DeleteTask { task }).await;
                self.work_there(WorkCommand::SubmitTasks { tasks: vec![again] }).await;
            }
            self.run_jobs().await;
            self.compete_for_tokens().await;
            self.sleep(1_200).await;
        }
        let own = project(self.workload.groups());
        loop {
            let own = own.clone();
            let found = self.read(true, move |rows| kept(rows, &own)).await;
            if found.is_some_and(|tasks| tasks.iter().all(|task| task.ended_at.is_some())) {
                return;
            }
            self.sleep(1_000).await;
        }
    }

    async fn declare_policies(&mut self) {
        self.send_there(Command::CreateProject {
            name: "policies".into(),
            quota: Quota::default(),
        })
        .await;
        let (concurrency_max, key_concurrency) = (Some(Some(CONCURRENCY as u32)), Some(Some(1)));
        let patch = LimitsPatch { concurrency_max, key_concurrency, ..LimitsPatch::default() };
        let put = LimitCommand::Put { name: LIMIT.into(), patch, paused: None };
        let patch = KeyPatch { concurrency: Some(Some(KEYS[0].1 as u32)), ..KeyPatch::default() };
        let set = LimitCommand::SetKey {
            scope: LimitScope::Shared(LIMIT.into()),
            key: KEYS[0].0.into(),
            patch,
        };
        for command in [put, set] {
            self.work_there(WorkCommand::Limit(Box::new(command))).await;
        }
        for name in FUNCTIONS {
            let policy = PolicyPatch {
                limit: Some(Some(LIMIT.into())),
                keep_successes: Some(Some(KEEP_SUCCESSES)),
                keep_failures: Some(Some(KEEP_FAILURES)),
                ..PolicyPatch::default()
            };
            let mut settings = Box::new(CodeSettings {
                program: Program { command: name.into(), ..Program::default() },
                ..CodeSettings::default()
            });
            settings.scheduling.defaults.pool = Some(pool());
            let name = CodeName::new(name);
            let upload = Box::new(Upload { policy, ..Upload::default() });
            self.work_there(WorkCommand::PutCode { name, settings, upload }).await;
        }
    }

    async fn work_there(&mut self, command: WorkCommand) -> Option<Outcome> {
        self.send_there(Command::Work(command)).await
    }

    async fn send_there(&mut self, command: Command) -> Option<Outcome> {
        let key = format!("{PREFIX}{}", self.workload.uid()).into();
        let (project, retry) =
            (project(self.workload.groups()), RetryKey { key, request_hash: [0; 16] });
        self.propose(Request { project, retry: Some(retry), origin: None, command }).await
    }
}

/// What the log says of the project's tasks so far.
#[derive(Default)]
struct Replay<'a> {
    keys: BTreeMap<TaskId, &'a str>,
    once: BTreeMap<&'a str, TaskId>,
    running: BTreeMap<TaskId, &'a RunnerId>,
    failed: BTreeSet<TaskId>,
    /// The tasks that have failed with a hinted delay, and so may have been retried.
    asked: BTreeSet<TaskId>,
    deleted: BTreeSet<TaskId>,
}

impl<'a> Replay<'a> {
    fn submit(&mut self, tasks: &'a [NewTask], ids: &[TaskId], findings: &mut Findings) {
        for (task, id) in tasks.iter().zip(ids).filter(|(task, _)| is_limited(&task.code)) {
            let first = *self.once.entry(&task.options.once).or_insert(*id);
            findings.require(first == *id, || format!("{id} duplicates {first} in spite of once"));
            findings.count("once values of deleted tasks", self.deleted.contains(&first));
            self.keys.insert(*id, &task.options.key);
        }
    }

    fn start(&mut self, id: TaskId, runner: &'a RunnerId, findings: &mut Findings) {
        let Some(key) = self.keys.get(&id) else { return };
        self.running.insert(id, runner);
        let of_key = self.running.keys().filter(|other| self.keys[other] == *key).count();
        // A task that has inherited its key has none here, and no limit per key.
        let holds = self.running.len() <= CONCURRENCY
            && (key.is_empty() || KEYS.iter().any(|(name, max)| name == key && of_key <= *max));
        findings.require(holds, || format!("{id} exceeds its shared limit: {:?}", self.running));
        findings.count("shared limits reached", self.running.len() == CONCURRENCY);
    }

    fn apply(&mut self, command: &'a WorkCommand, outcome: &Outcome, findings: &mut Findings) {
        match (command, outcome) {
            (
                WorkCommand::AssignTasks { assignments },
                Outcome::Work(WorkOutcome::Assigned { attempts }),
            ) => {
                for (one, _) in assignments.iter().zip(attempts).filter(|(_, it)| it.is_some()) {
                    self.start(one.task, &one.runner, findings);
                }
            }
            (
                WorkCommand::ReportAttempts { reports },
                Outcome::Work(WorkOutcome::Reported { accepted }),
            ) => {
                for (report, _) in reports.iter().zip(accepted).filter(|(_, accepted)| **accepted) {
                    let has_stopped =
                        matches!(report.event, Event::Ended(_) | Event::Lost | Event::LostBy(_));
                    let was_running = has_stopped && self.running.remove(&report.task).is_some();
                    let has_failed = matches!(&report.event, Event::Ended(ran) if ran.end == End::Error && !matches!(ran.cause, Some(Cause::Throttled | Cause::Killed)));
                    let delay = report.event.retry_hint().and_then(|hint| hint.delay());
                    self.asked.extend(delay.filter(|_| has_failed).map(|_| report.task));
                    self.failed.extend((was_running && has_failed).then_some(report.task));
                }
            }
            (WorkCommand::DeleteTask { task }, _) => {
                findings.require(!self.running.contains_key(task), || {
                    format!("{task} was deleted while it ran")
                });
                self.deleted.insert(*task);
            }
            _ => {}
        }
    }
}

/// No start exceeds the shared limit, no `once` value creates a second task, and exactly the
/// failures that were not deleted outlast the retention of successes.
pub(super) fn check(
    log: &[Applied],
    rows: &MemoryKv,
    group: usize,
    findings: &mut Findings,
) -> Result<(), Fault> {
    let (mut replay, mut runners, mut own) = (Replay::default(), BTreeMap::new(), None);
    for Applied { request, answer, .. } in log {
        let (Command::Work(command), Ok(outcome)) = (&request.command, answer) else { continue };
        if let Some(history::Event::RunnerLost { runner }) =
            lost_runner(&mut runners, command, outcome)
        {
            replay.running.retain(|_, holder| **holder != runner);
        }
        match (command, outcome) {
            (
                WorkCommand::SubmitTasks { tasks },
                Outcome::Work(
                    WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. },
                ),
            ) if request.project.as_str().starts_with(PREFIX) => {
                own = Some(&request.project);
                replay.submit(tasks, ids, findings);
            }
            _ => replay.apply(command, outcome, findings),
        }
    }
    costs::check(log, findings);
    let (Some(own), rows) = (own, MemoryKv::load(rows.dump())) else { return Ok(()) };
    jobs::check(&rows, (group, own), findings)?;
    let kept = |rows: &MemoryKv, own| {
        let mut all = kept(rows, own)?;
        all.retain(|task| is_limited(&task.code_name));
        Ok::<_, Fault>(all)
    };
    // A task that asked for a retry is kept as long as that retry, which `jobs::check` covers.
    let retried = kept(&rows, own)?.into_iter().filter(|it| it.again.or(it.original).is_some());
    // Its job may have succeeded and expired already.
    let retried = BTreeSet::from_iter(retried.map(|task| task.id).chain(replay.asked.clone()));
    pass_time(&rows, group, KEEP_SUCCESSES);
    // A task that was lost too often has failed without a report.
    let reported = kept(&rows, own)?
        .into_iter()
        .filter(|task| task.attempts.len() < 4 || replay.failed.contains(&task.id));
    let left = &BTreeSet::from_iter(reported.map(|it| it.id)) - &retried;
    let expected = &(&replay.failed - &replay.deleted) - &retried;
    findings.require(left == expected, || format!("{left:?} are kept instead of {expected:?}"));
    findings.count("failures kept longer than successes", !expected.is_empty());
    pass_time(&rows, group, KEEP_FAILURES);
    let left = kept(&rows, own)?;
    findings.require(left.is_empty(), || format!("{left:?} outlast their retention"));
    Ok(())
}
