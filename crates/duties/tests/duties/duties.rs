//! The placer, the planner and the desk on a node that agrees with itself at once.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::{Desk, Keyring, Secrets, once_served, place, plan};
use bessemer_engine::{read, read_work};
use bessemer_harness::{TestNode, TestRuntime};
use bessemer_model::egress::{
    AddressReport, AddressState, EgressOwner, EgressPlan, EgressReport, EgressSource, Provider,
};
use bessemer_model::limits::{RUNNER_LEASE, RUNNER_MARGIN};
use bessemer_model::work::{
    Capabilities, CatchUp, CodeSettings, End, Event, HeldTask, Login, NewSchedule, NewTask, Offer,
    Overlap, Program, Ran, Report, Share, TaskResult, Timetable, Took, WorkCommand, WorkOutcome,
};
use bessemer_model::{
    ClusterCommand, ClusterVersion, CodeName, Command, EgressCommand, Millis, Outcome, PoolName,
    ProjectId, QueueName, QueuePatch, QueueWorker, Quota, Rejection, Request, RunnerId, TaskId,
    WorkerPatch,
};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::Dispatcher;
use bessemer_seam::health::MemberCheck;
use serde_json::{Value, json};

pub struct World {
    pub node: Arc<TestNode>,
    pub desk: Desk,
    pub project: ProjectId,
}

impl World {
    pub fn start() -> World {
        World::on(TestNode::new())
    }

    pub fn on(node: Arc<TestNode>) -> World {
        let project = node.create_project("p", Quota::default());
        let runtime = TestRuntime::shared();
        tokio::spawn(place(node.clone(), runtime.clone()));
        let world = World {
            desk: Desk::new(node.clone(), runtime, Keyring::new(Some(Secrets::of("token")))),
            node,
            project,
        };
        let settings = Box::new(CodeSettings {
            program: Program { image: "any".into(), ..Program::default() },
            ..CodeSettings::default()
        });
        world.ask(WorkCommand::PutCode {
            name: CodeName::new("hello"),
            settings,
            upload: Box::default(),
        });
        world
    }

    pub fn ask(&self, command: WorkCommand) -> WorkOutcome {
        let command = Command::Work(command);
        let request = Request { project: self.project.clone(), retry: None, origin: None, command };
        match self.node.apply(request).expect("accepted") {
            Outcome::Work(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn submit(&self, count: usize) -> Vec<TaskId> {
        match self.ask(WorkCommand::SubmitTasks { tasks: vec![World::task(); count] }) {
            WorkOutcome::Submitted { ids } => ids,
            other => panic!("{other:?}"),
        }
    }

    pub fn task() -> NewTask {
        NewTask {
            code: CodeName::new("hello"),
            payload: b"payload".into(),
            priority: None,
            timeout: Millis(1_000),
            delay: Millis::ZERO,
            pool: PoolName::new("default"),
            label: "".into(),
            trace: None,
            options: Default::default(),
        }
    }

    /// Has the messages of a queue run.
    fn work_on(&self, queue: &str) {
        self.work_in_batches(queue, None);
    }

    fn work_in_batches(&self, queue: &str, batch: Option<u32>) {
        let (code, pool) = (CodeName::new("hello"), PoolName::new("default"));
        let worker = QueueWorker {
            task: Box::new(NewTask { pool, timeout: Millis(1_000), ..NewTask::of(code) }),
            batch,
        };
        let patch = QueuePatch { worker: Some(WorkerPatch::Set(worker)), ..QueuePatch::default() };
        let command = Command::PutQueue { queue: QueueName::new(queue), patch };
        let request = Request { project: self.project.clone(), retry: None, origin: None, command };
        self.node.apply(request).expect("accepted");
    }

    /// So many tasks of the project may run.
    fn share(&self, running_max: Option<u32>) {
        let share = Share { running_max, ..Share::default() };
        let command = Command::Work(WorkCommand::SetShare { share });
        let request = Request { project: self.project.clone(), retry: None, origin: None, command };
        self.node.apply(request).expect("accepted");
    }

    /// Messages that wait.
    fn ready(&self, queue: &str) -> usize {
        let group: &dyn Consensus = &*self.node;
        let (project, queue) = (&self.project, QueueName::new(queue));
        group.find(|rows| read::count_ready(rows, project, &queue, 9)).unwrap().unwrap()
    }

    async fn join(&self, runner: &str, slots: u32) -> u64 {
        let pools = vec![PoolName::new("default")];
        let capabilities = Some(Capabilities { containers: true, ..Capabilities::default() });
        let offer = Offer { runner: RunnerId::new(runner), boot: 1, slots, pools, capabilities };
        self.desk.join(offer).await.expect("heard").incarnation
    }

    /// Waits until the runner has so many tasks.
    pub async fn held(&self, runner: &str, count: usize) -> Vec<HeldTask> {
        let mut stream = self.desk.held_lists(RunnerId::new(runner), false);
        let found = async {
            loop {
                let held = stream.next().await.expect("the node lives");
                if held.len() == count {
                    return held;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), found).await.expect("it gets them")
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_go_to_free_slots_and_the_next_follows_an_end() {
    let world = World::start();
    let login = Login { user: "me".into(), password: "secret".into() };
    let command = WorkCommand::PutLogin { login: Secrets::of("token").seal("docker.io", &login) };
    let request = Request {
        project: world.project.clone(),
        retry: None,
        origin: None,
        command: Command::Work(command),
    };
    assert_eq!(world.node.apply(request), Ok(Outcome::Done));
    let ids = world.submit(3);
    assert_eq!(world.join("a", 2).await, 1);
    let held = world.held("a", 2).await;
    assert_eq!([held[0].task, held[1].task], ids[..2]);
    let job = world.desk.job(ids[0], 1).await.expect("it is there");
    assert_eq!((job.code.as_str(), &*job.payload), ("hello", &b"payload"[..]));
    assert_eq!(job.login, Some(login), "its image comes from there");
    let ran = Ran {
        end: End::Complete,
        message: "".into(),
        took: Took::default(),
        result: None,
        retry: None,
        cause: None,
    };
    let (runner, event) = (RunnerId::new("a"), Event::Ended(ran));
    let report = Report { task: ids[0], attempt: 1, runner, incarnation: 1, event };
    assert_eq!(world.desk.report(vec![report.clone()]).await, Ok(vec![true]));
    assert_eq!(world.desk.report(vec![report]).await, Ok(vec![false]), "it ends once");
    let held = world.held("a", 2).await;
    assert_eq!([held[0].task, held[1].task], ids[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_project_runs_as_many_tasks_as_it_may_and_goes_on_at_once() {
    let world = World::start();
    let ids = world.submit(3);
    world.share(Some(1));
    world.join("a", 3).await;
    assert_eq!(world.held("a", 1).await[0].task, ids[0]);
    // An end makes room for the next, and so does a larger share.
    let ran = Ran {
        end: End::Complete,
        message: "".into(),
        took: Took::default(),
        result: None,
        retry: None,
        cause: None,
    };
    let (runner, event) = (RunnerId::new("a"), Event::Ended(ran));
    let report = Report { task: ids[0], attempt: 1, runner, incarnation: 1, event };
    assert_eq!(world.desk.report(vec![report]).await, Ok(vec![true]));
    assert_eq!(world.held("a", 1).await[0].task, ids[1]);
    world.share(None);
    assert_eq!(world.held("a", 2).await[1].task, ids[2]);
}

/// A pool that is written wrong has no runners: its tasks wait, and those behind them do not.
#[tokio::test(start_paused = true)]
async fn tasks_of_a_pool_that_nobody_serves_hold_up_no_others() {
    let world = World::start();
    let lost = NewTask { pool: PoolName::new("defualt"), ..World::task() };
    world.ask(WorkCommand::SubmitTasks { tasks: vec![lost; 50] });
    let ids = world.submit(2);
    world.join("a", 3).await;
    let held = world.held("a", 2).await;
    assert_eq!([held[0].task, held[1].task], ids[..]);
}

#[tokio::test(start_paused = true)]
async fn codes_that_one_look_does_not_reach_are_looked_at_in_the_same_go() {
    let world = World::start();
    let named = |number: u32| CodeName::new(format!("code-{number}"));
    for number in 0..300 {
        let settings = Box::new(CodeSettings {
            program: Program { image: "any".into(), ..Program::default() },
            ..CodeSettings::default()
        });
        world.ask(WorkCommand::PutCode { name: named(number), settings, upload: Box::default() });
        // Nobody serves the first 299.
        let pool = PoolName::new(if number < 299 { "other" } else { "default" });
        let task = NewTask { code: named(number), pool, ..World::task() };
        world.ask(WorkCommand::SubmitTasks { tasks: vec![task] });
    }
    let began = tokio::time::Instant::now();
    world.join("a", 1).await;
    world.held("a", 1).await;
    assert!(began.elapsed() < Duration::from_millis(100), "it waited for its next turn");
}

#[tokio::test(start_paused = true)]
async fn a_message_gets_a_slot_beside_tasks_and_comes_back_when_it_fails() {
    let world = World::start();
    world.work_on("mail");
    world.node.post(&world.project, "mail", &["one", "two"]);
    let submitted = world.submit(1)[0];
    world.join("a", 2).await;
    let held = world.held("a", 2).await;
    assert_eq!(world.ready("mail"), 1, "no more than there are slots");
    let of_queue = held.iter().find(|held| held.task != submitted).expect("one of each");
    let job = world.desk.job(of_queue.task, 1).await.expect("it is there");
    assert_eq!(&*job.payload, b"one");
    let ran = Ran {
        end: End::Error,
        message: "".into(),
        took: Took::default(),
        result: None,
        retry: None,
        cause: None,
    };
    let (runner, event) = (RunnerId::new("a"), Event::Ended(ran));
    let report = Report { task: of_queue.task, attempt: 1, runner, incarnation: 1, event };
    assert_eq!(world.desk.report(vec![report]).await, Ok(vec![true]));
    let next = world.held("a", 2).await;
    let next = next.iter().map(|held| held.task).max().expect("the newest");
    assert_eq!(&*world.desk.job(next, 1).await.expect("it is there").payload, b"two");
}

#[tokio::test(start_paused = true)]
async fn reports_are_split_at_1000_messages_and_can_be_resent_after_a_part() {
    let world = World::start();
    (0..12).for_each(|_| world.node.post(&world.project, "mail", &["a"; 100]));
    world.work_in_batches("mail", Some(100));
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let capabilities = Some(Capabilities { containers: true, ..Capabilities::default() });
    world.desk.join(Offer { runner, boot: 1, slots: 12, pools, capabilities }).await.unwrap();
    let mut reports = Vec::new();
    for HeldTask { task, .. } in world.held("a", 12).await {
        let job = world.desk.job(task, 1).await.unwrap();
        let event: Value = serde_json::from_slice(&job.payload).unwrap();
        let failed = json!({"itemIdentifier": event["Records"][0]["messageId"]});
        let body = json!({"batchItemFailures": [failed]}).to_string().into_bytes();
        let result = Some(Box::new(TaskResult { body, ..TaskResult::default() }));
        let ran = Ran {
            end: End::Complete,
            message: "".into(),
            took: Took::default(),
            result,
            retry: None,
            cause: None,
        };
        let (runner, event) = (RunnerId::new("a"), Event::Ended(ran));
        reports.push(Report { task, attempt: 1, runner, incarnation: 1, event });
    }
    // The paused clock moves once the placer is idle, so the lost answer is the report's.
    tokio::time::sleep(Duration::from_millis(1)).await;
    world.node.loses_answer.store(true, std::sync::atomic::Ordering::SeqCst);
    assert!(world.desk.report(reports.clone()).await.is_err());
    let accepted: Vec<bool> = (0..12).map(|index| index >= 10).collect();
    assert_eq!(world.desk.report(reports.clone()).await, Ok(accepted));
    let group: &dyn Consensus = &*world.node;
    for Report { task, .. } in reports {
        let view = group.find(|rows| read_work::task(rows, &world.project, task)).unwrap().unwrap();
        assert_eq!(view.batch.map(|counts| (counts.messages, counts.failed)), Some((100, 1)));
    }
}

/// More codes and queues than one look reaches, and looks that are out of step: it comes to an end all the same.
#[tokio::test(start_paused = true)]
async fn long_lists_that_can_do_nothing_are_not_looked_at_for_ever() {
    let world = World::start();
    for number in 0..100 {
        let queue = format!("mail-{number:03}");
        world.work_on(&queue);
        world.node.post(&world.project, &queue, &["one"]);
    }
    // It stops behind the first queues, since there is no slot any more.
    world.join("a", 1).await;
    world.held("a", 1).await;
    world.share(Some(1));
    for number in 0..300 {
        let code = CodeName::new(format!("code-{number}"));
        let settings = Box::new(CodeSettings {
            program: Program { image: "any".into(), ..Program::default() },
            ..CodeSettings::default()
        });
        let (name, upload) = (code.clone(), Box::default());
        world.ask(WorkCommand::PutCode { name, settings, upload });
        let tasks = vec![NewTask { code, ..World::task() }];
        world.ask(WorkCommand::SubmitTasks { tasks });
    }
    world.join("b", 1).await;
    // This clock moves only when everybody rests: who looks for ever stops it.
    tokio::time::sleep(Duration::from_secs(3)).await;
    world.share(None);
    world.held("b", 1).await;
}

/// Every hint may be lost: all of it happens all the same.
#[tokio::test(start_paused = true)]
async fn tasks_are_placed_without_hints() {
    let world = World::start();
    world.node.deaf.store(true, std::sync::atomic::Ordering::SeqCst);
    world.submit(1);
    world.work_on("mail");
    world.node.post(&world.project, "mail", &["one"]);
    world.join("a", 2).await;
    assert_eq!(world.held("a", 2).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_silent_runner_is_lost_and_no_other() {
    let world = World::start();
    world.join("silent", 1).await;
    let task = world.submit(1)[0];
    assert_eq!(world.held("silent", 1).await[0].task, task);
    let patience = Duration::from_millis(RUNNER_LEASE.0 + RUNNER_MARGIN.0);
    let mut passed = Duration::ZERO;
    while passed < patience {
        assert_eq!(world.held("silent", 1).await.len(), 1, "not before its lease is over");
        world.join("lively", 1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        passed += Duration::from_secs(1);
    }
    let moved = world.held("lively", 1).await;
    assert_eq!((moved[0].task, moved[0].attempt), (task, 2));
    assert_eq!(world.join("silent", 1).await, 2, "it comes back as another");
}

#[tokio::test(start_paused = true)]
async fn a_runner_keeps_its_tasks_for_the_longest_lease_that_it_may_hold() {
    let world = World::start();
    let set_lease = |seconds| {
        let configure = ClusterCommand::Configure {
            lease: Some(Millis::from_secs(seconds)),
            image_fallback: None,
        };
        let command = Command::Cluster(configure);
        world
            .node
            .apply(Request { project: ProjectId::new(""), retry: None, origin: None, command })
            .unwrap();
    };
    let offer = Offer {
        capabilities: Some(Capabilities { containers: true, ..Capabilities::default() }),
        runner: RunnerId::new("silent"),
        boot: 1,
        slots: 2,
        pools: vec![PoolName::new("default")],
    };
    set_lease(60);
    assert_eq!(world.desk.join(offer.clone()).await.unwrap().lease, Millis::from_secs(60));
    world.submit(1);
    assert_eq!(world.held("silent", 1).await.len(), 1);
    // The runner may never receive this shorter grant.
    set_lease(10);
    assert_eq!(world.desk.join(offer).await.unwrap().lease, Millis::from_secs(10));
    tokio::time::sleep(Duration::from_secs(20)).await;
    world.node.pass(20_000);
    world.submit(1);
    tokio::time::sleep(Duration::from_secs(42)).await;
    assert_eq!(world.held("silent", 1).await.len(), 1, "it keeps its task, and gets no other");
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(world.held("silent", 0).await, []);
}

#[tokio::test(start_paused = true)]
async fn the_runner_of_an_unavailable_node_gets_no_tasks() {
    let world = World::start();
    let node = bessemer_model::NodeId(2);
    let down = MemberCheck { node, voter: true, cluster_version_max: None, clock_agrees: false };
    world.node.peers.lock().unwrap().push(down);
    world.join("node-1", 1).await;
    world.join("node-2", 5).await;
    world.submit(3);
    world.held("node-1", 1).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(world.held("node-2", 0).await, []);
    world.node.peers.lock().unwrap().clear();
    world.held("node-2", 2).await;
}

#[tokio::test(start_paused = true)]
async fn who_does_not_lead_places_nothing() {
    let world = World::start();
    world.node.no_leader.store(true, std::sync::atomic::Ordering::SeqCst);
    world.submit(1);
    world.join("a", 1).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(world.held("a", 0).await, []);
    world.node.no_leader.store(false, std::sync::atomic::Ordering::SeqCst);
    assert_eq!(world.held("a", 1).await.len(), 1);
}

/// Two that plan, as when one leader does not know yet of the next: each slot makes one task.
#[tokio::test(start_paused = true)]
async fn cron_expressions_are_planned_for_as_long_as_they_last() {
    const HOUR: u64 = 3_600_000;
    let world = World::start();
    for _ in 0..2 {
        tokio::spawn(plan(world.node.clone(), TestRuntime::shared()));
    }
    let first = Millis(1_700_000_040_000);
    let schedule = NewSchedule {
        name: "".into(),
        requested_start: None,
        task: World::task(),
        start: first,
        timetable: Timetable::Cron { expression: "* * * * *".into(), time_zone: "UTC".into() },
        end: Some(Millis(first.0 + 2 * HOUR)),
        runs_max: None,
        overlap: Overlap::Allow,
        catch_up: CatchUp::All,
    };
    world.ask(WorkCommand::CreateSchedules { schedules: vec![schedule] });
    // In time at first; then an hour is missed.
    for pass_ms in std::iter::repeat_n(20_000, 180).chain([HOUR]).chain([20_000; 20]) {
        world.node.pass(pass_ms);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let tasks = world.node.view(Duration::ZERO).await.unwrap();
    let all = read_work::Page::first(usize::MAX);
    let tasks = read_work::list_tasks(&*tasks, &world.project, &|_| true, &all, usize::MAX);
    let tasks = tasks.unwrap().0;
    let mut slots: Vec<Millis> = tasks.iter().filter_map(|task| task.slot).collect();
    slots.sort_unstable();
    let expected: Vec<Millis> = (0..=120).map(|minute| Millis(first.0 + minute * 60_000)).collect();
    assert_eq!(slots, expected);
}

#[tokio::test(start_paused = true)]
async fn tasks_with_an_image_wait_for_a_container_runner() {
    let world = World::start();
    let join = async |runner: &str, slots, containers| {
        let capabilities = Some(Capabilities { containers, ..Capabilities::default() });
        let (runner, pools) = (RunnerId::new(runner), vec![PoolName::new("default")]);
        world
            .desk
            .join(Offer { runner, boot: 1, slots, pools, capabilities })
            .await
            .expect("heard");
    };
    join("host", 9, false).await;
    join("engine", 1, true).await;
    let tasks = world.submit(2);
    assert_eq!(world.held("engine", 1).await[0].task, tasks[0]);
    // The host stays idle, even after the lease of the container runner has expired.
    for _ in 0..15 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        join("host", 9, false).await;
        world.held("host", 0).await;
    }
    join("second", 2, true).await;
    world.held("second", 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_runner_without_capabilities_gets_no_task_whose_settings_it_would_ignore() {
    let world = World::start();
    let upload = |writable_root| {
        let settings = CodeSettings {
            program: Program { command: "true".into(), writable_root, ..Program::default() },
            ..Default::default()
        };
        let (name, settings) = (CodeName::new("hello"), Box::new(settings));
        world.ask(WorkCommand::PutCode { name, settings, upload: Box::default() });
    };
    upload(true);
    let demanding = world.submit(1);
    upload(false);
    let plain = world.submit(1);
    let (runner, pools) = (RunnerId::new("old"), vec![PoolName::new("default")]);
    world.desk.join(Offer { runner, boot: 1, slots: 1, pools, capabilities: None }).await.unwrap();
    assert_eq!(world.held("old", 1).await[0].task, plain[0]);

    let (runner, pools) = (RunnerId::new("new"), vec![PoolName::new("default")]);
    let capabilities = Some(Capabilities::default());
    world.desk.join(Offer { runner, boot: 1, slots: 1, pools, capabilities }).await.unwrap();
    assert_eq!(world.held("new", 1).await[0].task, demanding[0]);
}

#[tokio::test(start_paused = true)]
async fn below_the_oldest_served_version_no_runner_joins_and_no_duty_runs() {
    let required = ClusterVersion::OLDEST_SERVED;
    let current = ClusterVersion(required.0 - 1);
    let node = TestNode::at_version(current);
    let desk = Desk::new(node.clone(), TestRuntime::shared(), Keyring::new(None));
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 1, pools, capabilities: None };
    let refused = desk.join(offer.clone()).await;
    assert_eq!(refused.err(), Some(Rejection::UpgradeRequired { required, current }.into()));
    let mut duty = std::pin::pin!(once_served(node.clone(), TestRuntime::shared(), async {}));
    assert!(tokio::time::timeout(Duration::from_secs(60), &mut duty).await.is_err());

    let command = Command::Cluster(ClusterCommand::Upgrade { to: required });
    node.apply(Request { project: ProjectId::new(""), retry: None, origin: None, command })
        .unwrap();
    assert!(desk.join(offer).await.is_ok());
    assert!(tokio::time::timeout(Duration::from_secs(60), duty).await.is_ok());
}

const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

impl World {
    /// Restricts the project to `ADDRESS`.
    fn restrict(&self) {
        let owner = EgressOwner::Project(self.project.clone());
        for command in [
            EgressCommand::Assign { owner, addresses: vec![ADDRESS] },
            EgressCommand::SetSource { source: EgressSource::Own, replace: false },
        ] {
            let (project, command) = (self.project.clone(), Command::Egress(command));
            self.node.apply(Request { project, retry: None, origin: None, command }).unwrap();
        }
    }

    /// Joins with two slots and a report of `ADDRESS`. Returns the plan in the grant.
    async fn offer(
        &self,
        name: &str,
        revision: u64,
        state: AddressState,
    ) -> Option<Arc<EgressPlan>> {
        let (local, provider, detail) = (Some(ADDRESS), Provider::Static, "".into());
        let addresses = vec![AddressReport {
            public: ADDRESS,
            local,
            provider,
            state,
            detail,
            verification: None,
        }];
        let egress =
            Some(EgressReport { revision, enforces: true, addresses, ..Default::default() });
        let capabilities =
            Some(Capabilities { containers: true, egress, ..Capabilities::default() });
        let (runner, pools) = (RunnerId::new(name), vec![PoolName::new("default")]);
        let offer = Offer { runner, boot: 1, slots: 2, pools, capabilities };
        self.desk.join(offer).await.expect("heard").egress
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_and_messages_of_a_restricted_project_go_only_to_the_holder() {
    let world = World::start();
    world.restrict();
    world.submit(1);
    world.work_on("mail");
    world.node.post(&world.project, "mail", &["one", "two"]);
    world.join("plain", 9).await;
    let plan = world.offer("holder", 0, AddressState::Standby).await.expect("it has none yet");
    assert_eq!(plan.holds, [ADDRESS]);
    assert!(world.offer("standby", 0, AddressState::Standby).await.unwrap().holds.is_empty());
    assert_eq!(world.offer("standby", plan.revision, AddressState::Standby).await, None);
    world.offer("holder", plan.revision, AddressState::Claiming).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    world.held("holder", 0).await;
    world.offer("holder", plan.revision, AddressState::Ready).await;
    assert!(world.held("holder", 2).await.iter().all(|held| !held.evicted));
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(world.ready("mail"), 1, "it waits for a slot on the holder");
    world.held("plain", 0).await;
    world.held("standby", 0).await;
    world.offer("holder", plan.revision, AddressState::Failed).await;
    assert!(world.held("holder", 2).await.iter().all(|held| held.evicted));
}

#[tokio::test(start_paused = true)]
async fn a_project_without_a_holder_does_not_hold_up_others() {
    let mut world = World::start();
    world.restrict();
    let put = |world: &World, name| {
        let settings = Box::default();
        world.ask(WorkCommand::PutCode { name, settings, upload: Box::default() });
    };
    // More tasks, codes and queues than the placer reads at once, and all older than the other's.
    world.submit(900);
    for number in 0..300 {
        let (code, queue) = (CodeName::new(format!("code-{number}")), format!("mail-{number}"));
        put(&world, code.clone());
        world.ask(WorkCommand::SubmitTasks { tasks: vec![NewTask { code, ..World::task() }] });
        world.work_on(&queue);
        world.node.post(&world.project, &queue, &["blocked"]);
    }
    world.project = world.node.create_project("other", Quota::default());
    put(&world, CodeName::new("hello"));
    let task = world.submit(1)[0];
    world.work_on("mail");
    world.node.post(&world.project, "mail", &["one"]);
    world.join("a", 3).await;
    assert_eq!(world.held("a", 2).await[0].task, task);
    assert_eq!(world.ready("mail"), 0);
}

#[tokio::test(start_paused = true)]
async fn tasks_in_a_pool_without_a_holder_do_not_hold_up_those_of_their_code_in_another() {
    let world = World::start();
    world.restrict();
    let pool = PoolName::new("other");
    let blocked = NewTask { pool: pool.clone(), ..World::task() };
    world.ask(WorkCommand::SubmitTasks { tasks: vec![blocked; 900] });
    let task = world.submit(1)[0];
    let capabilities = Some(Capabilities { containers: true, ..Capabilities::default() });
    let runner = RunnerId::new("plain");
    let offer = Offer { runner, boot: 1, slots: 1, pools: vec![pool], capabilities };
    world.desk.join(offer).await.expect("heard");
    let plan = world.offer("holder", 0, AddressState::Standby).await.expect("it has none yet");
    world.offer("holder", plan.revision, AddressState::Ready).await;
    assert_eq!(world.held("holder", 1).await[0].task, task);
}

#[tokio::test(start_paused = true)]
async fn tasks_of_a_warm_code_package_follow_the_first_and_others_spread() {
    for (warm, on_a) in [(true, 2), (false, 1)] {
        let world = World::start();
        let settings = Box::new(CodeSettings {
            program: Program { command: "any".into(), warm, ..Program::default() },
            ..Default::default()
        });
        let name = CodeName::new("hello");
        world.ask(WorkCommand::PutCode { name, settings, upload: Box::default() });
        for runner in ["a", "b"].map(RunnerId::new) {
            let capabilities = Some(Capabilities { handlers: true, ..Default::default() });
            let pools = vec![PoolName::new("default")];
            let offer = Offer { runner, boot: 1, slots: 4, pools, capabilities };
            world.desk.join(offer).await.expect("heard");
        }
        world.submit(1);
        world.held("a", 1).await;
        world.submit(1);
        world.held("a", on_a).await;
        world.held("b", 2 - on_a).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_attempt_may_defer_its_start_report() {
    let world = World::start();
    let (task, incarnation) = (world.submit(1)[0], world.join("a", 1).await);
    for attempt in [1, 2] {
        assert_eq!(world.held("a", 1).await[0].attempt, attempt);
        let job = world.desk.job(task, attempt).await.expect("it is held");
        assert_eq!(job.may_defer_start, attempt == 1);
        let (runner, event) = (RunnerId::new("a"), Event::Lost);
        let report = Report { task, attempt, runner, incarnation, event };
        assert_eq!(world.desk.report(vec![report]).await, Ok(vec![true]));
    }
}
