//! Short tasks on a project's workers, which get some of them ahead and return those that wait.
//!
//! The workload has its own project and pool. The workers are the production runner on a simulated
//! backend (`worker`). `ledger` keeps what they saw, and `check` compares that with the log.

pub mod check;
pub mod ledger;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_work::{self, Page};
use bessemer_engine::{Fault, read_workers};
use bessemer_model::work::{
    CodeRef, CodeSettings, LimitsPatch, NewTask, Priority, Program, Rate, TaskOptions, Unique,
};
use bessemer_model::{
    CodeName, Command, Millis, Outcome, PoolName, ProjectId, Quota, RunnerId, TaskId, WorkCommand,
    WorkOutcome,
};
use bessemer_seam::kv::KvRead;
use bessemer_service::group_of;

use crate::flow::Client;
use crate::runtime::Life;
use crate::seed::Rng;
use crate::workload::Workload;

/// Only the worker with one place has it.
pub const SINGLE: &str = "single";
pub const PLAIN: &str = "plain";
/// Its limit is too high to be reached, so only the rule keeps its tasks from being assigned ahead.
pub const LIMITED: &str = "limited";
pub const AT_MOST_ONCE: &str = "at-most-once";

/// The function of each burst, in turn. One burst shows that a function is short.
const BURSTS: [&str; 9] =
    [SINGLE, PLAIN, LIMITED, SINGLE, PLAIN, AT_MOST_ONCE, SINGLE, LIMITED, AT_MOST_ONCE];
const BURST_TASKS: (u64, u64) = (30, 45);

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub name: &'static str,
    pub processes: u32,
    pub threads: u32,
    functions: &'static [&'static str],
}

/// The first has one place.
pub const WORKERS: [Shape; 3] = [
    Shape { name: "ahead-single", processes: 1, threads: 1, functions: &[SINGLE] },
    Shape { name: "ahead-threads", processes: 2, threads: 2, functions: &SHARED },
    Shape { name: "ahead-processes", processes: 2, threads: 1, functions: &SHARED },
];
const SHARED: [&str; 3] = [PLAIN, LIMITED, AT_MOST_ONCE];

pub fn project() -> ProjectId {
    ProjectId::new("ahead")
}

fn pool() -> PoolName {
    PoolName::new("ahead")
}

/// Its index in `WORKERS`.
pub(crate) fn worker_index(runner: &RunnerId) -> Option<usize> {
    let (_, name) = runner.as_worker()?;
    WORKERS.iter().position(|shape| shape.name == name)
}

/// Which of so many Raft groups has the project.
pub(crate) fn raft_group(groups: usize) -> usize {
    group_of(&project(), groups)
}

/// Submits and cancels the tasks.
pub(crate) struct Application {
    workload: Arc<Workload>,
    client: Client,
    rng: Rng,
}

impl Application {
    pub(crate) fn new(workload: Arc<Workload>, mut rng: Rng) -> Application {
        let client = Client::of_project(project(), workload.clone(), rng.fork());
        Application { workload, client, rng }
    }

    /// Creates the project and its functions, and starts the workers, which never end. They have
    /// faults of their own until the workload stops.
    pub(crate) async fn set_up(&mut self) {
        let create = Command::CreateProject { name: "ahead".into(), quota: Quota::default() };
        self.client.send(create, None).await;
        for name in [SINGLE, PLAIN, LIMITED, AT_MOST_ONCE] {
            let program = Program { on_workers: true, warm: true, ..Program::default() };
            let mut settings = Box::new(CodeSettings { program, ..CodeSettings::default() });
            settings.scheduling.defaults.pool = Some(pool());
            settings.scheduling.at_most_once = name == AT_MOST_ONCE;
            let name = CodeName::new(name);
            self.client.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
        }
        let rate = Rate { count: 1_000, period: Millis(1_000), burst: 100 };
        let patch = *self.rng.pick(&[
            LimitsPatch { concurrency_max: Some(Some(50)), ..LimitsPatch::default() },
            LimitsPatch { key_concurrency: Some(Some(50)), ..LimitsPatch::default() },
            LimitsPatch { rate: Some(Some(rate)), ..LimitsPatch::default() },
        ]);
        let (code, policy) = (CodeRef::Name(CodeName::new(LIMITED)), Default::default());
        self.client.work(WorkCommand::SetCodeLimits { code, patch, policy }).await;
        let number = loop {
            let read = |rows: &dyn KvRead| read_workers::project_number(rows, &project());
            if let Some(number) = self.client.read(true, read).await.flatten() {
                break number;
            }
            self.client.sleep(200).await;
        };
        for index in 0..WORKERS.len() {
            let machine = worker::supervise(self.workload.clone(), index, number, self.rng.fork());
            self.workload.sim.spawn(Life::HARNESS, machine);
        }
    }

    /// Spreads its bursts over the time until virtual time `until`, and returns when all tasks have
    /// ended. Faults only postpone a burst.
    pub(crate) async fn run(mut self, until: Duration) {
        for (done, function) in BURSTS.into_iter().enumerate() {
            let left = until.saturating_sub(self.workload.sim.now());
            let pause = left / (BURSTS.len() - done) as u32;
            self.workload.sim.sleep(pause.max(Duration::from_millis(200))).await;
            let count = self.rng.between(BURST_TASKS.0, BURST_TASKS.1);
            let ids = self.submit(function, count).await;
            for _ in 0..4 {
                self.client.sleep(30).await;
                match self.rng.below(3) {
                    0 => _ = self.submit(function, 2).await,
                    _ => self.cancel(&ids).await,
                }
            }
        }
        while self.client.read(true, is_idle).await != Some(true) {
            self.client.sleep(1_000).await;
        }
    }

    async fn submit(&mut self, function: &str, count: u64) -> Vec<TaskId> {
        let tasks = (0..count).map(|_| self.new_task(function)).collect();
        match self.client.work(WorkCommand::SubmitTasks { tasks }).await {
            Some(Outcome::Work(
                WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. },
            )) => ids,
            other => panic!("a burst of {function} has the outcome {other:?}"),
        }
    }

    fn new_task(&mut self, function: &str) -> NewTask {
        let unique = self.rng.chance(40_000).then(|| Unique {
            value: self.workload.uid().to_string().into(),
            replace: false,
            delay_max: None,
        });
        // A key that had turns in other functions too would be passed over more than once.
        let key = *self.rng.pick(&[None, None, Some("a"), Some("a"), Some("b")]);
        let key = key.map(|key| format!("{function}-{key}")).unwrap_or_default().into();
        NewTask {
            code: CodeName::new(function),
            payload: Vec::new(),
            priority: Some(*self.rng.pick(&Priority::ALL)),
            timeout: Millis::from_secs(60),
            delay: Millis::ZERO,
            pool: PoolName::inherited(),
            label: "".into(),
            trace: None,
            options: TaskOptions { key, unique, ..TaskOptions::default() },
        }
    }

    /// Cancels a task that waits on a worker, or else one of `ids`.
    async fn cancel(&mut self, ids: &[TaskId]) {
        let waiting = self.workload.record.ahead.newest_waiting();
        let task = waiting.filter(|_| self.rng.chance(600_000));
        let task = task.unwrap_or_else(|| *self.rng.pick(ids));
        self.client.work(WorkCommand::CancelTask { task }).await;
    }
}

fn is_idle(rows: &dyn KvRead) -> Result<bool, Fault> {
    let codes = read_work::list_codes(rows, &project(), &Page::first(usize::MAX))?;
    Ok(codes.iter().all(|code| code.waiting + code.running == 0))
}
