//! Flow control under faults: limits per key, rates, resources, unique tasks, retries and task groups.
//!
//! The workload has its own project and pool. The engine and the placer are the production code;
//! the runners are scripted, so that attempts fail and are lost far more often than faults alone
//! would cause. `history` extracts events from the log, and `check` checks them.

pub mod architectures;
mod batches;
pub mod check;
mod clients;
pub mod deploys;
mod egress;
mod expiry;
pub mod group_retries;
mod groups;
pub mod history;
pub mod journals;
mod outbox;
mod policies;
mod references;
mod resources;
mod restriction;
pub mod revisions;
mod runners;
pub mod shared;
pub mod steps;
pub mod streams;
mod superseding;
mod turns;
pub mod workers;

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::{Fault, read, read_work, read_workers};
use bessemer_history::event::Applied;
use bessemer_model::work::{CodeSettings, NewTask, Program, TaskOptions};
use bessemer_model::{
    AttemptId, CodeName, Command, Failure, Millis, Origin, Outcome, PoolName, ProjectId, QueueName,
    QueuePatch, QueueWorker, Quota, Request, RetryKey, WorkCommand, WorkerPatch,
};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_service::group_of;
use futures_util::future::{join, join_all, join5, select};
use serde_json::Value;

use self::check::Findings;
use self::history::History;
use self::restriction::RESTRICTED;
use crate::node::PATIENCE;
use crate::retention::pass_time;
use crate::seed::Rng;
use crate::workload::Workload;

/// The code package with a concurrency limit per key.
pub const KEYED: &str = "keyed";
/// Has a rate and a rate per key as well.
pub const RATED: &str = "rated";
/// The worker of the queue of the same name. It has a rate, and no retries.
pub const QUEUED: &str = "queued";
/// Needs most of a runner's memory.
pub const LARGE: &str = "large";
/// The callback of every group.
pub const CALLBACK: &str = "callback";

const RUNNERS: u64 = 3;
const RUNNER_MEMORY_MIB: u32 = 512;
const CLIENTS: u64 = 2;
const RETRIES: u32 = 3;
const RETRY_DELAY: Millis = Millis(100);
const RETRY_DELAY_MAX: Millis = Millis(600);
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Every token bucket is full again after this.
const REFILLED_AFTER: Millis = Millis::from_secs(60);
/// Longer than the retention of a failed job, and then of its group.
const EXPIRED_AFTER: Millis = Millis::from_secs(100 * 86_400);

fn project() -> ProjectId {
    ProjectId::new("flow")
}

fn pool() -> PoolName {
    PoolName::new("flow")
}

fn memory_mib(code: &str) -> Option<u32> {
    match code {
        KEYED => Some(128),
        QUEUED => Some(192),
        LARGE => Some(384),
        _ => None,
    }
}

/// A text field of a payload; empty if it is absent.
fn text<'a>(payload: &'a Value, field: &str) -> &'a str {
    payload[field].as_str().unwrap_or_default()
}

/// A payload has an `id`, and repeats the task's `key`, `unique`, `expires` and `group` for the checker.
fn new_task(code: &str, payload: &Value) -> NewTask {
    NewTask {
        code: CodeName::new(code),
        payload: payload.to_string().into_bytes(),
        priority: None,
        timeout: Millis::from_secs(60),
        delay: Millis::ZERO,
        pool: PoolName::inherited(),
        label: "".into(),
        trace: None,
        options: TaskOptions {
            key: text(payload, "key").into(),
            expires: payload["expires"].as_u64().map(Millis),
            ..TaskOptions::default()
        },
    }
}

/// A client of the project's Raft group, which tries any node until it has a definite response.
pub(crate) struct Client {
    project: ProjectId,
    workload: Arc<Workload>,
    rng: Rng,
}

impl Client {
    pub(crate) fn new(workload: Arc<Workload>, rng: Rng) -> Client {
        Client::of_project(project(), workload, rng)
    }

    /// For another workload, which only sends and reads with it.
    pub(crate) fn of_project(project: ProjectId, workload: Arc<Workload>, rng: Rng) -> Client {
        Client { project, workload, rng }
    }

    /// Creates the project, its code packages with their first limits, and the queue.
    pub(crate) async fn set_up(&mut self) {
        let create = Command::CreateProject { name: "flow".into(), quota: Quota::default() };
        self.send(create, None).await;
        for code in [KEYED, RATED, QUEUED, LARGE, CALLBACK, RESTRICTED, turns::BUSY, turns::QUIET] {
            let mut settings = Box::new(CodeSettings {
                program: Program { command: code.into(), ..Program::default() },
                ..CodeSettings::default()
            });
            settings.scheduling.defaults.pool = Some(pool());
            settings.program.memory_mib = memory_mib(code);
            if code != QUEUED {
                settings.scheduling.retries = Some(RETRIES);
                (settings.scheduling.retry_delay, settings.scheduling.retry_delay_max) =
                    (RETRY_DELAY, RETRY_DELAY_MAX);
            }
            let name = CodeName::new(code);
            self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
        }
        for code in [KEYED, RATED, QUEUED] {
            self.change_limits(code).await;
        }
        let (code, timeout) = (CodeName::new(QUEUED), Millis::from_secs(60));
        let worker = WorkerPatch::Set(QueueWorker {
            task: Box::new(NewTask { pool: pool(), timeout, ..NewTask::of(code) }),
            batch: None,
        });
        let patch = QueuePatch { worker: Some(worker), ..QueuePatch::default() };
        self.send(Command::PutQueue { queue: QueueName::new(QUEUED), patch }, None).await;
    }

    /// Adds work until virtual time `until`, and returns when all of it has ended.
    pub(crate) async fn run(mut self, until: Duration) {
        let runners = join_all((0..RUNNERS).map(|number| self.fork().serve(number, None, until)));
        let workers =
            join_all((0..workers::COUNT).map(|number| self.fork().serve_as_worker(number, until)));
        let functions = join(self.fork().use_functions(until), self.fork().share_instances(until));
        let clients = join_all((0..CLIENTS).map(|_| self.fork().add_work(until)));
        let clients = join(clients, self.fork().retry_groups(until));
        let deploys = join_all((0..CLIENTS).map(|_| self.fork().deploy(until)));
        let deploys = join(deploys, self.fork().revise(until));
        let functions = join(functions, self.fork().toggle_rules(until));
        let functions = join(functions, self.fork().request_resources(until));
        let functions = join(functions, self.fork().use_batches(until));
        let restrictions = join(self.fork().restrict(until), self.fork().use_policies(until));
        let references = join(self.fork().use_references(until), self.fork().use_steps(until));
        let references = join(references, self.fork().use_streams(until));
        let references = join(references, self.fork().supersede_jobs(until));
        let references = join(references, self.fork().compete_for_turns(until));
        let finished = async {
            join5(clients, deploys, restrictions, functions, references).await;
            while self.read(true, is_idle).await != Some(true) {
                self.sleep(1_000).await;
            }
        };
        select(Box::pin(finished), select(runners, workers)).await;
    }

    fn fork(&mut self) -> Client {
        Client::new(self.workload.clone(), self.rng.fork())
    }

    pub(crate) async fn sleep(&mut self, ms_max: u64) {
        self.workload.sim.sleep(Duration::from_millis(self.rng.below(ms_max))).await;
    }

    pub(crate) async fn work(&mut self, command: WorkCommand) -> Option<Outcome> {
        self.send(Command::Work(command), None).await
    }

    /// Applies a command of the project once, as `attempt` if that is given.
    pub(crate) async fn send(
        &mut self,
        command: Command,
        attempt: Option<AttemptId>,
    ) -> Option<Outcome> {
        let key = format!("flow-{}", self.workload.uid()).into();
        let retry = Some(RetryKey { key, request_hash: [0; 16] });
        let origin = attempt.map(|_| Box::new(Origin { attempt, ..Origin::default() }));
        self.propose(Request { project: self.project.clone(), retry, origin, command }).await
    }

    /// `None` if it was rejected.
    async fn propose(&mut self, request: Request) -> Option<Outcome> {
        let Workload { doors, sim, .. } = &*self.workload;
        let group = group_of(&self.project, self.workload.groups());
        loop {
            if let Some(door) = doors.door(doors.any(&mut self.rng)) {
                let proposed = doors.call(door, PATIENCE, |node| {
                    let (replica, request) = (node.replicas()[group].clone(), request.clone());
                    Box::pin(async move { replica.propose(request, PATIENCE).await })
                });
                match proposed.await {
                    Some(Ok(outcome)) => return Some(outcome),
                    Some(Err(Failure::Rejected(_))) => return None,
                    Some(Err(_)) | None => {}
                }
            }
            sim.sleep(POLL_PERIOD).await;
        }
    }

    /// Tries one node. Unless `is_current`, the rows may be stale.
    pub(crate) async fn read<T: Send + 'static>(
        &mut self,
        is_current: bool,
        read: impl FnOnce(&dyn KvRead) -> Result<T, Fault> + Send + 'static,
    ) -> Option<T> {
        let (doors, group) =
            (&self.workload.doors, group_of(&self.project, self.workload.groups()));
        let found = doors.call(doors.door(doors.any(&mut self.rng))?, PATIENCE, |node| {
            let replica: Arc<dyn Consensus> = node.replicas()[group].clone();
            Box::pin(async move {
                if is_current {
                    replica.barrier(PATIENCE).await.ok()?;
                }
                replica.find(read).ok()
            })
        });
        found.await?
    }
}

fn is_idle(rows: &dyn KvRead) -> Result<bool, Fault> {
    let codes = read_work::list_codes(rows, &project(), &read_work::Page::first(usize::MAX))?;
    let is_empty = read::project(rows, &project())?.is_some_and(|it| it.usage.messages == 0);
    Ok(is_empty && codes.iter().all(|code| code.waiting + code.running == 0))
}

/// Which of so many Raft groups has the project.
pub(crate) fn raft_group(groups: usize) -> usize {
    group_of(&project(), groups)
}

/// Checks the log of Raft group `group` and its final `rows`.
pub(crate) fn findings(
    log: &[Applied],
    rows: &MemoryKv,
    group: usize,
    readings: &[streams::Reading],
) -> Findings {
    let findings = History::of(log, rows).and_then(|history| {
        let leftovers = leftovers(MemoryKv::load(rows.dump()), group)?;
        let codes =
            history.tasks.iter().map(|(id, task)| (*id, CodeName::new(&*task.code))).collect();
        let history = History { leftovers, ..history };
        let mut findings = check::check(&history);
        deploys::check(log, rows, &mut findings)?;
        shared::check(&history, &shared::deaths(&history, rows)?, &mut findings);
        resources::check(&history, &mut findings);
        batches::check(&history, rows, &mut findings)?;
        journals::check(&history, &mut findings);
        streams::check(log, &history, readings, &mut findings);
        restriction::check(log, &mut findings);
        turns::check(log, &mut findings);
        superseding::check(log, rows, &mut findings)?;
        policies::check(log, rows, group, &mut findings)?;
        let ran = revisions::ran(&history, rows)?;
        revisions::check(&revisions::steps(log, &history), &ran, &mut findings);
        architectures::check(log, &ran, &mut findings);
        let number = read_workers::project_number(rows, &project())?.unwrap_or_default();
        workers::check(log, number, &codes, &mut findings);
        egress::check(log, &codes, &mut findings);
        references::check(&history, (rows, number), &mut findings)?;
        references::check_log(log, &history, &mut findings);
        Ok(findings)
    });
    findings.unwrap_or_else(|fault| Findings {
        violations: vec![fault.to_string()],
        ..Findings::default()
    })
}

/// What an idle project still holds once its timers have fired.
fn leftovers(rows: MemoryKv, group: usize) -> Result<Vec<String>, Fault> {
    let runners = read_work::runners(&rows)?.into_iter().filter(|it| !it.requested.is_empty());
    let mut left: Vec<String> = runners.map(|it| format!("resources of {}", it.id)).collect();
    // An awaited group expires only after its journal.
    let periods = [(REFILLED_AFTER, false), (EXPIRED_AFTER, false), (EXPIRED_AFTER, true)];
    for (time, has_expired) in periods {
        pass_time(&rows, group, time);
        for (table, key, _) in rows.dump() {
            // The prefixes are those of `crates/engine/src/tables/prefixes.rs`.
            let is_left = match (table, &key[..]) {
                (Table::Row, [b'K' | b'R' | b'=', ..])
                | (Table::Index, [b'B' | b'N' | b'~', ..]) => true,
                (Table::Row, [b'O', b'u', ..]) => false,
                (Table::Row, [b'O' | b'%' | b'+' | b'*', ..])
                | (Table::Index, [b'g' | b'%' | b'*', ..]) => has_expired,
                _ => false,
            };
            left.extend(is_left.then(|| format!("{table:?} {}", key.escape_ascii())));
        }
    }
    Ok(left)
}
