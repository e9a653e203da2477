//! Logs of tasks, followed while they are written; and where a task's time went.

use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::limits::LOG_PART_BYTES_MAX;
use bessemer_model::work::{
    Assignment, CodeSettings, End, Event, NewTask, Program, Ran, Report, Took, WorkCommand,
};
use bessemer_model::{
    CodeName, Command, Millis, PoolName, ProjectId, Rejection, Request, RunnerId, TaskId,
};
use bessemer_service::{Caller, Freshness, LogPiece, PackageChange, Part, ServiceError, Spent};

const CURRENT: Freshness = Freshness::Current;
/// Longer than between two looks.
const SOON: Duration = Duration::from_millis(200);

fn tell(world: &World, command: WorkCommand) {
    let (project, command) = (ProjectId::new(""), Command::Work(command));
    world.node.apply(Request { project, retry: None, origin: None, command }).expect("accepted");
}

fn report(world: &World, task: TaskId, event: Event) {
    let (runner, attempt, incarnation) = (RunnerId::new("a"), 1, 1);
    let reports = vec![Report { task, attempt, runner, incarnation, event }];
    tell(world, WorkCommand::ReportAttempts { reports });
}

/// A task that a runner has.
async fn begin(world: &World) -> TaskId {
    let (caller, project, code) = (Caller::admin().clone(), &world.project, CodeName::new("hello"));
    let settings = CodeSettings {
        program: Program { command: "hello".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    world
        .service
        .put_code(&caller, project, code.clone(), settings, PackageChange::Remove, None)
        .await
        .expect("put");
    let pool = PoolName::new("default");
    let task = NewTask {
        code,
        payload: Vec::new(),
        priority: None,
        timeout: Millis(1_000),
        delay: Millis::ZERO,
        pool: pool.clone(),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    let task = world.service.submit(&caller, project, vec![task], None).await.expect("made")[0];
    let runner = RunnerId::new("a");
    let join = WorkCommand::JoinRunner {
        capabilities: None,
        runner: runner.clone(),
        boot: 1,
        seen: 0,
        slots: 1,
        pools: vec![pool],
    };
    tell(world, join);
    let assignments = vec![Assignment { task, runner, incarnation: 1, slot: None }];
    tell(world, WorkCommand::AssignTasks { assignments });
    task
}

async fn after(world: &World, task: TaskId, offset: u64, wait: Duration) -> LogPiece {
    let (service, caller) = (&world.service, Caller::admin().clone());
    let piece = service.log_after(&caller, &world.project, task, offset, CURRENT, wait).await;
    piece.expect("the task is there")
}

fn ended() -> Event {
    let took = Took { create: Millis(2), run: Millis(30), ..Took::default() };
    Event::Ended(Ran {
        end: End::Complete,
        message: "".into(),
        took,
        result: None,
        retry: None,
        cause: None,
    })
}

#[tokio::test(start_paused = true)]
async fn who_follows_a_log_hears_of_it_soon_and_of_its_end() {
    let world = World::start();
    let task = begin(&world).await;
    let second = Duration::from_secs(1);
    let nothing = after(&world, task, 0, second).await;
    assert_eq!((&nothing.bytes[..], nothing.next, nothing.ended), (&b""[..], 0, false));

    let began = tokio::time::Instant::now();
    let write = async {
        tokio::time::sleep(second).await;
        report(&world, task, Event::Logged { from: 0, bytes: b"one".into() });
    };
    let (piece, ()) = tokio::join!(after(&world, task, 0, 10 * second), write);
    assert_eq!((&piece.bytes[..], piece.next, piece.ended), (&b"one"[..], 3, false));
    assert!((second..second + SOON).contains(&began.elapsed()));

    let end = async {
        tokio::time::sleep(second).await;
        report(&world, task, ended());
    };
    let (piece, ()) = tokio::join!(after(&world, task, 3, 10 * second), end);
    assert!(piece.bytes.is_empty() && piece.ended);
    assert!(began.elapsed() < 2 * second + 2 * SOON);
}

#[tokio::test(start_paused = true)]
async fn a_long_log_comes_in_pieces() {
    let world = World::start();
    let task = begin(&world).await;
    for from in [0, LOG_PART_BYTES_MAX as u64] {
        report(&world, task, Event::Logged { from, bytes: vec![b'x'; LOG_PART_BYTES_MAX] });
    }
    report(&world, task, Event::Logged { from: 2 * LOG_PART_BYTES_MAX as u64, bytes: vec![b'x'] });
    report(&world, task, ended());
    let (mut lengths, mut from, mut is_over) = (Vec::new(), 0, false);
    while !is_over {
        let piece = after(&world, task, from, Duration::ZERO).await;
        lengths.push(piece.bytes.len());
        (from, is_over) = (piece.next, piece.ended);
    }
    assert_eq!(lengths, [LOG_PART_BYTES_MAX, LOG_PART_BYTES_MAX, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_time_of_a_task_is_told_to_those_who_may_read() {
    let world = World::start();
    let task = begin(&world).await;
    world.node.pass(40);
    report(&world, task, ended());
    let (service, project) = (&world.service, &world.project);
    let spent =
        service.explain(Caller::admin(), project, task, CURRENT).await.expect("it is there");
    let parts = [(Part::Create, 2), (Part::Run, 30), (Part::Report, 8)];
    assert_eq!(spent, parts.map(|(part, ms)| Spent { part, ms: Millis(ms) }));

    let missing = service.explain(Caller::admin(), project, TaskId(9), CURRENT).await;
    assert!(matches!(missing, Err(ServiceError::Rejected(Rejection::TaskMissing { .. }))));
    let other = Caller::new(bessemer_service::Principal::Token {
        project: ProjectId::new("other"),
        role: bessemer_model::Role::Owner,
        id: bessemer_model::TokenId::new("t"),
        name: "".into(),
        allow: Default::default(),
    });
    let refused = service.log_from(&other, project, task, 0, Freshness::Stale).await;
    assert!(matches!(refused, Err(ServiceError::Forbidden(_))));
}
