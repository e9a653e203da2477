//! A random cluster and its history, built with ordinary commands while refill is off.
//!
//! Each seed uses only some features, because with all of them refill would defer nearly always.
//!
//! The states avoid three cases in which refill and the placer are both right, but may differ:
//! - A task is older than one before it of the same code package, priority and pool, because of a
//!   delay. Refill reads only the first task, and the placer one for each vacancy.
//! - A task has an old revision of a warm code package. Refill prefers the runners that are warm
//!   for that revision, and the placer those that are warm for the newest.
//! - A runner is silent, which refill judges by log time and the placer by the leader's clock.
//!

use std::collections::BTreeSet;
use std::sync::Arc;

use bessemer_engine::{read_work, read_workers};
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::{
    Capabilities, CodeSettings, End, Event, LimitsPatch, NewTask, PoolSettings, Priority, Program,
    Ran, Rate, Report, Reserved, RunnerResources, Scheduling, Share, TaskOptions, Took, Upload,
};
use bessemer_model::{
    ClusterVersion, CodeName, Command, Millis, NewMessage, NodeId, PoolName, ProjectId, QueueName,
    QueuePatch, QueueWorker, Quota, Rejection, RunnerId, WorkCommand, WorkerPatch,
};

use super::node::Node;

/// Longer than any history.
const TIMEOUT: Millis = Millis::from_secs(3_600);
const IMAGE: &str = "image";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Feature {
    Weights,
    ProjectLimits,
    Priorities,
    /// Enough time passes to promote tasks.
    Aging,
    /// Concurrency and rate limits of code packages.
    CodeLimits,
    Keys,
    Pools,
    Reservations,
    Memory,
    Images,
    Workers,
    SharedSlots,
    Warm,
    /// Runners give tasks back, and are lost.
    LostAttempts,
    Drains,
    UnavailableNodes,
    Queues,
}

use Feature::*;

/// Each feature, with the percentage of seeds that use it.
pub const FEATURES: [(Feature, u32); 17] = [
    (Weights, 50),
    (ProjectLimits, 30),
    (Priorities, 60),
    (Aging, 50),
    (CodeLimits, 30),
    (Keys, 40),
    (Pools, 40),
    (Reservations, 25),
    (Memory, 25),
    (Images, 15),
    (Workers, 40),
    (SharedSlots, 40),
    (Warm, 30),
    (LostAttempts, 50),
    (Drains, 25),
    (UnavailableNodes, 25),
    (Queues, 25),
];

/// SplitMix64.
struct Rng(u64);

impl Rng {
    fn between(&mut self, min: u32, max: u32) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        min + ((z ^ (z >> 31)) % u64::from(max - min + 1)) as u32
    }

    fn percent(&mut self, percent: u32) -> bool {
        self.between(1, 100) <= percent
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.between(1, all.len() as u32) as usize - 1].clone()
    }
}

#[derive(Clone)]
struct Code {
    project: String,
    name: CodeName,
    on_workers: bool,
    has_keys: bool,
    has_queue: bool,
}

#[derive(Clone)]
struct Runner {
    id: RunnerId,
    slots: u32,
    pools: Vec<PoolName>,
    capabilities: Capabilities,
}

pub struct Scenario {
    pub node: Arc<Node>,
    pub features: BTreeSet<Feature>,
    /// Whether one view is too little for a whole batch. A start can make a runner warm or change
    /// the turns of keys, and a view underestimates what a rate or `instance_concurrency` allows.
    pub needs_fresh_views: bool,
    rng: Rng,
    projects: Vec<String>,
    codes: Vec<Code>,
    runners: Vec<Runner>,
}

impl Scenario {
    pub fn new(seed: u64, version: ClusterVersion) -> Scenario {
        let mut rng = Rng(seed);
        let features = FEATURES.iter().filter(|(_, percent)| rng.percent(*percent));
        let features = features.map(|(feature, _)| *feature).collect();
        let projects = Vec::from_iter((1..=rng.between(1, 3)).map(|number| format!("p{number}")));
        let mut scenario = Scenario {
            node: Node::new(version),
            features,
            needs_fresh_views: false,
            rng,
            projects: projects.clone(),
            codes: Vec::new(),
            runners: Vec::new(),
        };
        projects.iter().for_each(|project| scenario.add_project(project));
        for number in 1..=scenario.rng.between(1, 4) {
            scenario.add_runner(RunnerId::of_node(NodeId(number.into())), None);
        }
        scenario.join_all();
        if scenario.features.contains(&Reservations) {
            scenario.reserve();
        }
        scenario
    }

    /// Adds work, frees slots and changes runners. No task starts.
    pub fn advance(&mut self) {
        self.end_attempts();
        for _ in 0..self.rng.between(2, 5) {
            self.pass_time();
            self.add_work();
        }
        self.pass_time();
        if self.sometimes(ProjectLimits, 30) {
            let project = self.rng.pick(&self.projects);
            self.set_share(&project);
        }
        self.join_all();
        let runner = self.rng.pick(&self.runners).id;
        if self.sometimes(Drains, 70) && runner.as_worker().is_none() {
            let drained = self.rng.percent(70);
            self.work("", WorkCommand::DrainRunner { runner, drained });
        }
        if self.sometimes(LostAttempts, 20) {
            let runner = self.rng.pick(&self.node.read(read_workers::with_runners).unwrap());
            self.work("", WorkCommand::LoseRunner { runner: runner.id, joins: runner.joins });
        }
        let nodes = (2..=4).filter(|_| self.sometimes(UnavailableNodes, 40));
        let nodes = nodes.map(NodeId).collect();
        self.node.set_unavailable(nodes);
    }

    fn sometimes(&mut self, feature: Feature, percent: u32) -> bool {
        self.features.contains(&feature) && self.rng.percent(percent)
    }

    fn work(&self, project: &str, command: WorkCommand) {
        self.node.apply(project, Command::Work(command)).unwrap();
    }

    fn pool(&mut self) -> PoolName {
        PoolName::new(if self.sometimes(Pools, 40) { "other" } else { "default" })
    }

    fn priority(&mut self) -> Priority {
        if self.sometimes(Priorities, 70) { self.rng.pick(&Priority::ALL) } else { Priority::Low }
    }

    /// Some ages are exact multiples of the time after which a task is promoted.
    fn pass_time(&mut self) {
        let seconds = if self.sometimes(Aging, 60) { [100, 150, 300] } else { [0, 1, 2] };
        self.node.pass(Millis::from_secs(self.rng.pick(&seconds)));
    }

    fn add_project(&mut self, project: &str) {
        let create = Command::CreateProject { name: project.into(), quota: Quota::default() };
        self.node.apply(project, create).unwrap();
        self.set_share(project);
        let has_workers = self.sometimes(Workers, 70);
        for _ in 0..self.rng.between(1, 3) {
            let on_workers = has_workers && self.rng.percent(70);
            self.add_code(project, on_workers);
        }
        if has_workers {
            for number in 1..=self.rng.between(1, 3) {
                self.add_worker(project, &format!("w{number}"));
            }
        }
    }

    fn set_share(&mut self, project: &str) {
        let running_max = self.sometimes(ProjectLimits, 70).then(|| self.rng.between(1, 5));
        let weight = if self.sometimes(Weights, 70) { self.rng.pick(&[30, 200, 300]) } else { 100 };
        self.work(project, WorkCommand::SetShare { share: Share { running_max, weight } });
    }

    fn add_code(&mut self, project: &str, on_workers: bool) {
        let name = CodeName::new(format!("c{}", self.codes.len()));
        let has_keys = self.sometimes(Keys, 60);
        let instance_concurrency = self.sometimes(SharedSlots, 40).then(|| self.rng.between(2, 3));
        let warm = on_workers || instance_concurrency.is_some() || self.sometimes(Warm, 70);
        let rate = Rate { count: 1, period: Millis::from_secs(1), burst: self.rng.between(1, 4) };
        let limits = LimitsPatch {
            key_concurrency: (has_keys && self.rng.percent(60))
                .then(|| Some(self.rng.between(1, 2))),
            rate: self.sometimes(CodeLimits, 20).then_some(Some(rate)),
            ..LimitsPatch::default()
        };
        self.needs_fresh_views |= has_keys
            || (warm && !on_workers)
            || limits.rate.is_some()
            || instance_concurrency.is_some();
        let memory_mib = self.sometimes(Memory, 60).then(|| self.rng.pick(&[64, 128, 256]));
        let settings = Box::new(CodeSettings {
            program: Program {
                image: if !on_workers && self.sometimes(Images, 50) { IMAGE } else { "" }.into(),
                config: if self.rng.percent(30) { "own" } else { "" }.into(),
                warm,
                instance_concurrency,
                on_workers,
                memory_mib,
                ..Program::default()
            },
            scheduling: Scheduling {
                concurrency_max: self.sometimes(CodeLimits, 60).then(|| self.rng.between(1, 4)),
                priority: self.priority(),
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        });
        let upload = Box::new(Upload { limits, ..Upload::default() });
        let put = WorkCommand::PutCode { name: name.clone(), settings, upload };
        self.work(project, put);
        // The task of a message would wait among those with keys after a loss, with another age.
        let mixes_ages = has_keys && self.features.contains(&LostAttempts);
        let has_queue = self.sometimes(Queues, 40) && !mixes_ages;
        if has_queue {
            let (code, pool) = (name.clone(), self.pool());
            let worker = WorkerPatch::Set(QueueWorker {
                task: Box::new(NewTask { pool, timeout: TIMEOUT, ..NewTask::of(code) }),
                batch: None,
            });
            let patch = QueuePatch { worker: Some(worker), ..QueuePatch::default() };
            let queue = QueueName::new(name.as_str());
            self.node.apply(project, Command::PutQueue { queue, patch }).unwrap();
        }
        self.codes.push(Code { project: project.into(), name, on_workers, has_keys, has_queue });
    }

    fn add_worker(&mut self, project: &str, name: &str) {
        let own = self.codes.iter().filter(|code| code.project == project && code.on_workers);
        let mut functions = Vec::from_iter(own.map(|code| read_workers::function_id(&code.name)));
        functions.retain(|_| self.rng.percent(80));
        functions.sort_unstable();
        if !functions.is_empty() {
            let id = ProjectId::new(project);
            let number = self.node.read(|rows| read_workers::project_number(rows, &id));
            let project = number.unwrap().unwrap();
            let digest = read_workers::function_id(&CodeName::new(format!("{functions:?}")));
            let offer = WorkerOffer { project, digest, functions, version: None };
            self.add_runner(RunnerId::of_worker(project, name), Some(offer));
        }
    }

    fn add_runner(&mut self, id: RunnerId, worker: Option<WorkerOffer>) {
        let pools = BTreeSet::from([self.pool(), self.pool()]).into_iter().collect();
        let total_mib = self.rng.pick(&[128, 256, 512, 1_024]);
        let concurrent_instances = self.sometimes(SharedSlots, 90);
        let has_threads = concurrent_instances && worker.is_some();
        let capabilities = Capabilities {
            containers: worker.is_none() && self.sometimes(Images, 50),
            handlers: true,
            lambda_compat: true,
            resources: worker.is_none().then(|| RunnerResources::memory(total_mib, None)),
            concurrent_instances,
            threads: if has_threads { self.rng.between(1, 3) } else { 0 },
            mixed_concurrency: has_threads && self.rng.between(0, 1) == 1,
            worker: worker.map(Box::new),
            ..Capabilities::default()
        };
        self.runners.push(Runner { id, slots: self.rng.between(1, 4), pools, capabilities });
    }

    /// Renews every lease, and brings lost runners back.
    fn join_all(&self) {
        for Runner { id: runner, slots, pools, capabilities } in self.runners.iter().cloned() {
            let (boot, seen, capabilities) = (1, 1, Some(capabilities));
            self.work(
                "",
                WorkCommand::JoinRunner { runner, boot, seen, slots, pools, capabilities },
            );
        }
    }

    fn reserve(&mut self) {
        let project = ProjectId::new(self.rng.pick(&self.projects));
        let reserved = vec![Reserved { project, slots: self.rng.between(1, 2) }];
        let settings = PoolSettings { reserved, ..PoolSettings::default() };
        let command = Command::Work(WorkCommand::PutPool { pool: self.pool(), settings });
        let result = self.node.apply("", command);
        assert!(matches!(result, Ok(_) | Err(Rejection::PoolTooSmall { .. })), "{result:?}");
    }

    fn add_work(&mut self) {
        let code = self.rng.pick(&self.codes);
        if code.has_queue && self.rng.percent(60) {
            let message = NewMessage { body: b"body".into(), ..NewMessage::default() };
            let messages = vec![message; self.rng.between(1, 3) as usize];
            let queue = QueueName::new(code.name.as_str());
            self.node.apply(&code.project, Command::PostMessages { queue, messages }).unwrap();
            return;
        }
        let count = if code.has_keys { self.rng.between(6, 12) } else { self.rng.between(1, 4) };
        let tasks = (0..count).map(|_| self.task(&code)).collect();
        self.work(&code.project, WorkCommand::SubmitTasks { tasks });
        if code.has_keys {
            // The engine spaces their ages by 1 ms, which must not reach those of later tasks.
            self.node.pass(Millis::from_secs(1));
        }
    }

    fn task(&mut self, code: &Code) -> NewTask {
        // Refill lets tasks without a key pass the keys whose turn it is.
        let has_key = code.has_keys && self.rng.percent(75);
        let key = if has_key { self.rng.pick(&["x", "x", "y", "z"]) } else { "" };
        NewTask {
            code: code.name.clone(),
            payload: Vec::new(),
            priority: Some(self.priority()),
            timeout: TIMEOUT,
            delay: Millis::ZERO,
            pool: self.pool(),
            label: "".into(),
            trace: None,
            options: TaskOptions { key: key.into(), ..TaskOptions::default() },
        }
    }

    fn end_attempts(&mut self) {
        let mut reports = Vec::new();
        for runner in Vec::from_iter(self.runners.iter().map(|runner| runner.id.clone())) {
            for held in self.node.read(|rows| read_work::held(rows, &runner)).unwrap() {
                let event = if self.sometimes(LostAttempts, 30) {
                    Event::Lost
                } else if self.rng.percent(60) {
                    let (end, took) = (End::Complete, Took::default());
                    Event::Ended(Ran {
                        end,
                        message: "".into(),
                        took,
                        result: None,
                        retry: None,
                        cause: None,
                    })
                } else {
                    continue;
                };
                let (task, attempt, incarnation) = (held.task, held.attempt, held.incarnation);
                reports.push(Report { task, attempt, runner: runner.clone(), incarnation, event });
            }
        }
        if !reports.is_empty() {
            self.work("", WorkCommand::ReportAttempts { reports });
        }
    }
}
