//! Runners on machines without a replica, as a node hears them: who may ask what.

use bessemer_duties::place;
use bessemer_harness::{TestRuntime, World};
use bessemer_model::work::{CodeSettings, NewTask, Program, TaskState};
use bessemer_model::{CodeName, Millis, PoolName, TaskId};
use bessemer_service::{Caller, Freshness, PackageChange, RunnerTokens, TaskView};
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::runner_service_client::RunnerServiceClient;
use bessemer_wire_core::v1::*;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::client::{Server, until};
use crate::grpc::{admin, bearing, post_of, reason};

/// A runner's token that is good for any pool, and one for `gpu`.
pub const TOKEN: &str = "the token of a runner";
const GPU: &str = "the token for gpu";

/// Lets runners in, and places tasks.
pub fn open(world: &World) {
    let tokens = [TOKEN, GPU].map(|token| token.replace(' ', "-"));
    let tokens = RunnerTokens::parse(&format!("{}\n{} gpu", tokens[0], tokens[1]));
    world.service.let_run(tokens.expect("two tokens"));
    tokio::spawn(place(world.node.clone(), TestRuntime::shared()));
}

/// Submits a task of a code of its own, which has this package.
pub async fn submit(world: &World, code: &str, package: Option<&[u8]>) -> TaskId {
    let (service, project) = (&world.service, &world.project);
    let settings = CodeSettings {
        program: Program { command: "true".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    let name = CodeName::new(code);
    let package = package.map(<[u8]>::to_vec);
    let package = package.as_ref().map_or(PackageChange::Remove, |zip| PackageChange::New(zip));
    let put = service.put_code(Caller::admin(), project, name.clone(), settings, package, None);
    put.await.expect("a code");
    let task = NewTask {
        code: name,
        payload: b"payload".into(),
        priority: None,
        timeout: Millis::from_secs(60),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    let submitted = service.submit(Caller::admin(), project, vec![task], None).await;
    submitted.expect("a task")[0]
}

pub async fn task(world: &World, id: TaskId) -> TaskView {
    let found = world.service.task(Caller::admin(), &world.project, id, Freshness::Stale).await;
    found.expect("the task").0
}

fn start(runner: &str, boot: u64) -> Option<RunnerStart> {
    Some(RunnerStart { group: 0, runner: runner.into(), boot })
}

/// The capabilities of a runner of this release.
pub(crate) fn current_release() -> Option<RunnerCapabilities> {
    let program_version = env!("CARGO_PKG_VERSION").to_owned();
    Some(RunnerCapabilities { program_version, ..Default::default() })
}

fn join(runner: &str, boot: u64, again: bool) -> RunnerJoinRequest {
    let pools = vec!["default".into()];
    RunnerJoinRequest {
        capabilities: current_release(),
        functions: None,
        start: start(runner, boot),
        again,
        boot,
        slots: 1,
        pools,
        ..Default::default()
    }
}

fn with<T>(token: &str, body: T) -> Request<T> {
    bearing(&format!("Bearer {}", token.replace(' ', "-")), body)
}

async fn opened() -> (Server, RunnerServiceClient<Channel>) {
    let server = Server::start().await;
    open(&server.world);
    let runners = RunnerServiceClient::new(server.channel());
    (server, runners)
}

#[tokio::test]
async fn a_token_opens_one_side_alone() {
    let (server, mut runners) = opened().await;
    let groups = runners.get_groups(with(TOKEN, GetGroupsRequest {})).await.expect("let in");
    assert_eq!(groups.into_inner().groups, 1);
    let refused = |code, reason: &str| (code, reason.to_owned(), "refused".to_owned());
    let operator = runners.get_groups(admin(GetGroupsRequest {})).await.expect_err("no runner");
    assert_eq!(reason(&operator), refused(Code::PermissionDenied, "Forbidden"));
    let nobody = runners.get_groups(with("nobody", GetGroupsRequest {})).await.expect_err("none");
    assert_eq!(reason(&nobody), refused(Code::Unauthenticated, "Unauthorized"));
    let mut queues = QueueServiceClient::new(server.channel());
    let post = queues.post_messages(with(TOKEN, post_of(&["a"])));
    assert_eq!(
        reason(&post.await.expect_err("a runner")),
        refused(Code::PermissionDenied, "Forbidden")
    );
    let token = &*format!("OAuth {}", TOKEN.replace(' ', "-"));
    for path in ["/v1/projects", "/v1/cluster", "/3/projects/p/queues", "/2/projects/p/tasks"] {
        let answer = server.call_with("GET", path, &[("Authorization", token)], "").await;
        assert_eq!(answer.status, 403, "{path}: {answer:?}");
    }
    let pool = runners.join(with(GPU, join("a", 1, false))).await.expect_err("not its pool");
    assert_eq!(reason(&pool), refused(Code::PermissionDenied, "Forbidden"));
    let gpu = RunnerJoinRequest { pools: vec!["gpu".into()], ..join("a", 1, false) };
    runners.join(with(GPU, gpu)).await.expect("its pool");
    server.world.service.let_run(RunnerTokens::default());
    let revoked = runners.join(with(TOKEN, join("a", 1, true))).await.expect_err("revoked");
    assert_eq!(reason(&revoked), refused(Code::Unauthenticated, "Unauthorized"));
}

#[tokio::test]
async fn a_runner_older_than_the_previous_release_is_refused() {
    let (_server, mut runners) = opened().await;
    let of = |release: &str| RunnerCapabilities {
        program_version: release.into(),
        ..Default::default()
    };
    for capabilities in [None, Some(of("")), Some(of("0.5.0"))] {
        let old = RunnerJoinRequest { capabilities, ..join("a", 1, false) };
        let refused = runners.join(with(TOKEN, old)).await.expect_err("too old");
        assert!(refused.message().contains("release 0.6.0 or later"), "{refused:?}");
    }
    let previous = RunnerJoinRequest { capabilities: Some(of("0.6.0")), ..join("a", 1, false) };
    runners.join(with(TOKEN, previous)).await.expect("it is served");
}

#[tokio::test]
async fn what_makes_no_sense_is_refused() {
    let (_server, mut runners) = opened().await;
    let start_of = |runner: &str| start(runner, 1);
    let long = "x".repeat(300);
    for (start, expected) in [
        (None, "RequestMalformed"),
        (Some(RunnerStart { group: 1, ..start_of("a").expect("some") }), "RequestMalformed"),
        (start_of(""), "LengthOutOfRange"),
        (start_of(&long), "LengthOutOfRange"),
        (start_of("node-1"), "RunnerTaken"),
    ] {
        let status =
            runners.get_job(with(TOKEN, GetJobRequest { start, task: 1, attempt: 1 })).await;
        assert_eq!(reason(&status.expect_err(expected)).1, expected);
    }
    let reports = vec![AttemptReport::default()];
    let report = RunnerReportRequest { start: start_of("a"), reports };
    let status = runners.report(with(TOKEN, report)).await.expect_err("no event");
    assert_eq!(reason(&status).1, "RequestMalformed");
}

/// The first list that is not empty.
async fn first_held(
    runners: &mut RunnerServiceClient<Channel>,
    start: Option<RunnerStart>,
) -> HeldTask {
    let held = runners
        .held(with(TOKEN, RunnerHeldRequest { start, with_jobs: false, allow_partial: false }))
        .await
        .expect("a stream");
    let mut held = held.into_inner();
    loop {
        let list = held.message().await.expect("no error").expect("no end");
        if let Some(task) = list.tasks.into_iter().next() {
            return task;
        }
    }
}

#[tokio::test]
async fn a_runner_hears_of_its_own_tasks_alone() {
    let (server, mut runners) = opened().await;
    let package = [7; 600 << 10];
    runners.join(with(TOKEN, join("a", 1, false))).await.expect("joined");
    let id = submit(&server.world, "hello", Some(&package)).await;
    let held = first_held(&mut runners, start("a", 1)).await;
    assert_eq!((held.task, held.attempt, held.cancelled), (id.0, 1, false));
    let other = RunnerJoinRequest { slots: 0, ..join("b", 2, false) };
    runners.join(with(TOKEN, other)).await.expect("joined");

    let ask = |runner, boot| GetJobRequest { start: start(runner, boot), task: id.0, attempt: 1 };
    let job = runners.get_job(with(TOKEN, ask("a", 1))).await.expect("an answer").into_inner();
    let job = job.job.expect("its own");
    assert_eq!((job.code.as_str(), &job.payload[..]), ("hello", &b"payload"[..]));
    let package_id = job.settings.and_then(|settings| settings.package).expect("it has one");
    let ended = AttemptEnded { end: AttemptEnd::Complete.into(), ..AttemptEnded::default() };
    let event = Some(attempt_report::Event::Ended(ended));
    let report = AttemptReport { task: id.0, attempt: 1, incarnation: held.incarnation, event };
    // Another runner, and one that only says that it is this one.
    for (runner, boot) in [("b", 2), ("a", 2)] {
        let job = runners.get_job(with(TOKEN, ask(runner, boot))).await.expect("an answer");
        assert_eq!(job.into_inner().job, None);
        let package =
            RunnerPackageRequest { start: start(runner, boot), package: package_id, skip: 0 };
        let refused = runners.get_package(with(TOKEN, package)).await.expect_err("not its own");
        assert_eq!(reason(&refused).1, "PackageMissing");
        let report =
            RunnerReportRequest { start: start(runner, boot), reports: vec![report.clone()] };
        let heard = runners.report(with(TOKEN, report)).await.expect("an answer").into_inner();
        assert_eq!(heard.accepted, [false]);
    }
    let asked = RunnerPackageRequest { start: start("a", 1), package: package_id, skip: 1 };
    let mut parts = runners.get_package(with(TOKEN, asked)).await.expect("its own").into_inner();
    let mut bytes = 0;
    while let Some(part) = parts.message().await.expect("no error") {
        assert_eq!(part.bytes, package.len() as u64);
        bytes += part.data.len();
    }
    assert_eq!(bytes, package.len() - (256 << 10), "without the part that it skipped");
    let report = RunnerReportRequest { start: start("a", 1), reports: vec![report] };
    let heard = runners.report(with(TOKEN, report)).await.expect("an answer").into_inner();
    assert_eq!(heard.accepted, [true]);
    assert!(matches!(task(&server.world, id).await.state, TaskState::Ended(_)));
}

#[tokio::test]
async fn of_two_with_one_name_the_later_goes_on() {
    let (_server, mut runners) = opened().await;
    let mut asks = async |boot, again, slots| {
        let join = RunnerJoinRequest { slots, ..join("a", boot, again) };
        let joined = runners.join(with(TOKEN, join)).await;
        joined.map(|answer| answer.into_inner().incarnation).map_err(|status| reason(&status).1)
    };
    assert_eq!(asks(1, false, 1).await, Ok(1));
    assert_eq!(asks(2, false, 1).await, Ok(2));
    for _ in 0..3 {
        assert_eq!(asks(1, true, 1).await, Err("RunnerTaken".to_owned()));
        assert_eq!(asks(2, true, 1).await, Ok(2), "it has lost nothing");
    }
    assert_eq!(asks(2, true, 0).await, Ok(2), "it leaves");
    assert_eq!(asks(1, true, 1).await, Ok(3));
}

#[tokio::test]
async fn what_a_runner_has_is_told_until_the_door_closes() {
    let (mut server, mut runners) = opened().await;
    let held = RunnerHeldRequest { start: start("a", 1), with_jobs: false, allow_partial: false };
    let mut held = runners.held(with(TOKEN, held)).await.expect("a stream").into_inner();
    assert_eq!(held.message().await.expect("no error").expect("no end").tasks, []);
    server.closing.take().expect("open").send(()).expect("it listens");
    let mut end = None;
    until(async || {
        end = held.message().await.err();
        end.is_some()
    })
    .await;
    assert_eq!(reason(&end.expect("checked")).1, "ShuttingDown");
}

#[tokio::test]
async fn a_partial_list_has_only_the_new_attempt_and_a_complete_one_follows() {
    let (server, mut runners) = opened().await;
    let offer = RunnerJoinRequest { slots: 100, ..join("a", 1, false) };
    runners.join(with(TOKEN, offer)).await.expect("joined");
    let request = RunnerHeldRequest { start: start("a", 1), with_jobs: true, allow_partial: true };
    let mut held = runners.held(with(TOKEN, request)).await.expect("a stream").into_inner();
    let mut next = async || held.message().await.expect("no error").expect("no end");
    let (mut list, mut count) = (next().await, 0);
    assert!(!list.partial);
    // A periodic list may announce a task first.
    while count < 4 || !list.partial {
        let TaskId(task) = submit(&server.world, "hello", None).await;
        count += 1;
        assert!(count < 100, "no list is partial");
        while list.jobs.iter().all(|job| job.task != task) {
            list = next().await;
        }
    }
    assert_eq!(list.jobs.len(), 1);
    assert!(list.tasks.len() < count);
    let list = next().await;
    assert_eq!((list.partial, list.tasks.len(), list.jobs.len()), (false, count, 0));
}

#[tokio::test]
async fn a_job_comes_once_with_its_assignment_if_the_runner_asks_for_that() {
    for with_jobs in [true, false] {
        let (server, mut runners) = opened().await;
        let offer = RunnerJoinRequest { slots: 2, ..join("a", 1, false) };
        runners.join(with(TOKEN, offer)).await.expect("joined");
        let request = RunnerHeldRequest { start: start("a", 1), with_jobs, allow_partial: false };
        let mut held = runners.held(with(TOKEN, request)).await.expect("a stream").into_inner();
        let mut list = held.message().await.expect("no error").expect("no end");
        for count in 1..=2 {
            let TaskId(task) = submit(&server.world, "hello", None).await;
            while list.tasks.len() < count {
                list = held.message().await.expect("no error").expect("no end");
            }
            let request = GetJobRequest { start: start("a", 1), task, attempt: 1 };
            let job = runners.get_job(with(TOKEN, request)).await.expect("a job").into_inner().job;
            assert!(job.as_ref().is_some_and(|job| job.may_defer_start));
            assert_eq!(list.jobs, Vec::from_iter(job.filter(|_| with_jobs)));
        }
    }
}
