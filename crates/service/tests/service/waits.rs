//! The waits of SQS and beanstalkd: who is woken, at what cost, and what is undone.

use std::future::{pending, ready};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::{
    Action, Changed, Command, Failure, MessageOptions, Millis, NewMessage, NotDone, OptionsPatch,
    OrderingKey, Priority, QueueCommand, QueueName, QueuePatch, Quota, Rejection, Request, Role,
};
use bessemer_service::{Caller, Delivery, Freshness, Granted, NewToken, Receive, ServiceError};
use tokio::task::JoinHandle;
use tokio::time::sleep;

type Reserved = Result<Option<Granted>, ServiceError>;

const RECEIVE: Receive =
    Receive { count: 10, timeout: None, attempt: None, wait: Some(Millis::from_secs(20)) };

fn name(queue: &str) -> QueueName {
    QueueName::new(queue)
}

/// Lets every task run until it can only wait for time. That is far less than a patrol's period.
async fn settle() {
    sleep(Duration::from_millis(5)).await;
}

async fn wait_as(world: &World, caller: Caller, queues: &[&str]) -> JoinHandle<Reserved> {
    let (service, project) = (world.service.clone(), world.project.clone());
    let queues: Vec<_> = queues.iter().copied().map(name).collect();
    let waiter = tokio::spawn(async move {
        service.reserve_any(&caller, &project, &queues, pin!(pending::<()>())).await
    });
    settle().await;
    waiter
}

async fn wait(world: &World, queues: &[&str]) -> JoinHandle<Reserved> {
    wait_as(world, Caller::admin().clone(), queues).await
}

async fn try_once(world: &World, queues: &[&str]) -> Reserved {
    let queues: Vec<_> = queues.iter().copied().map(name).collect();
    world.service.reserve_any(Caller::admin(), &world.project, &queues, pin!(ready(()))).await
}

async fn receive(world: &World, ask: Receive) -> JoinHandle<Result<Delivery, ServiceError>> {
    let (service, project) = (world.service.clone(), world.project.clone());
    let waiter =
        tokio::spawn(
            async move { service.receive(Caller::admin(), &project, &name("q"), ask).await },
        );
    settle().await;
    waiter
}

/// The result of a waiter that needs no more time to finish.
async fn at_once<T>(waiter: JoinHandle<T>) -> T {
    settle().await;
    assert!(waiter.is_finished(), "it still waits");
    waiter.await.unwrap()
}

/// Delivers a job, and shows it as `queue:body`.
fn job(reserved: Reserved) -> String {
    let Granted { reserved, undo } = reserved.unwrap().expect("a job");
    undo.delivered();
    format!("{}:{}", reserved.queue, String::from_utf8(reserved.message.body.unwrap()).unwrap())
}

fn delivered(received: Result<Delivery, ServiceError>) -> Vec<bessemer_model::ReservedMessage> {
    let Delivery { messages, undo } = received.unwrap();
    undo.into_iter().for_each(|undo| undo.delivered());
    messages
}

/// Applies a command as if another node had proposed it.
fn apply(world: &World, command: Command) {
    let request = Request { project: world.project.clone(), retry: None, origin: None, command };
    world.node.apply(request).unwrap();
}

fn post(queue: &str, body: &str, priority: u32) -> Command {
    let options = MessageOptions { priority: Priority(priority), ..MessageOptions::default() };
    let messages = vec![NewMessage { body: body.into(), options, ..NewMessage::default() }];
    Command::PostMessages { queue: name(queue), messages }
}

fn put_queue(world: &World, options: OptionsPatch) {
    let patch = QueuePatch { options: options.boxed(), ..QueuePatch::default() };
    apply(world, Command::PutQueue { queue: name("q"), patch });
}

/// A FIFO queue `q` with so many messages of one group.
fn fifo(count: usize) -> World {
    let world = World::start();
    put_queue(&world, OptionsPatch { fifo: Some(true), ..OptionsPatch::default() });
    let message = NewMessage { ordering_key: Some(OrderingKey::new("g")), ..NewMessage::default() };
    apply(&world, Command::PostMessages { queue: name("q"), messages: vec![message; count] });
    world
}

fn proposals(world: &World) -> u64 {
    world.node.proposals.load(Ordering::SeqCst)
}

#[tokio::test(start_paused = true)]
async fn an_idle_wait_outlives_its_queues_and_writes_nothing() {
    let world = World::start();
    world.node.post(&world.project, "a", &[]);
    let waiter = wait(&world, &["a", "missing"]).await;
    apply(&world, Command::DeleteQueue { queue: name("a") });
    sleep(Duration::from_secs(100)).await;
    assert!(try_once(&world, &["a", "missing"]).await.unwrap().is_none());
    assert_eq!((proposals(&world), world.service.waiting()), (0, 1));
    world.node.post(&world.project, "missing", &["x"]);
    assert_eq!(job(at_once(waiter).await), "missing:x");
    assert_eq!((proposals(&world), world.service.waiting()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn ready_jobs_cost_one_command_each_and_come_by_priority() {
    let world = World::start();
    for (queue, body, priority) in [("a", "late", 2000), ("b", "plain", 1024), ("a", "first", 1)] {
        apply(&world, post(queue, body, priority));
    }
    for expected in ["a:first", "b:plain", "a:late"] {
        assert_eq!(job(try_once(&world, &["a", "b"]).await), expected);
    }
    assert_eq!(proposals(&world), 3);
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_its_time() {
    let world = World::start();
    let (queues, until) = ([name("a")], pin!(sleep(Duration::from_secs(45))));
    let found = world.service.reserve_any(Caller::admin(), &world.project, &queues, until).await;
    assert!(found.unwrap().is_none());
    assert_eq!((proposals(&world), world.service.waiting()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn waiters_of_both_protocols_share_one_line() {
    let world = World::start();
    world.node.post(&world.project, "q", &[]);
    let first = wait(&world, &["other", "q"]).await;
    let second = receive(&world, RECEIVE).await;
    let third = wait(&world, &["q"]).await;
    world.node.post(&world.project, "q", &["1"]);
    assert_eq!(job(at_once(first).await), "q:1");
    world.node.post(&world.project, "q", &["2"]);
    assert_eq!(delivered(at_once(second).await).len(), 1);
    world.node.post(&world.project, "q", &["3"]);
    assert_eq!(job(at_once(third).await), "q:3");
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_served_elsewhere_passes_its_turn_on() {
    let world = World::start();
    let both = wait(&world, &["a", "b"]).await;
    let only_a = wait(&world, &["a"]).await;
    let commands = vec![post("a", "x", 1024), post("b", "y", 1)];
    apply(&world, Command::Transaction { commands });
    assert_eq!(job(at_once(both).await), "b:y");
    assert_eq!(job(at_once(only_a).await), "a:x");
}

#[tokio::test(start_paused = true)]
async fn one_hint_for_many_jobs_serves_every_waiter() {
    let world = World::start();
    let mut waiters = Vec::new();
    for _ in 0..8 {
        waiters.push(wait(&world, &["default", "a"]).await);
    }
    world.node.post(&world.project, "a", &["x"; 8]);
    for waiter in waiters {
        assert_eq!(job(at_once(waiter).await), "a:x");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_survives_failed_tries_and_lost_hints() {
    let world = World::start();
    let waiter = wait(&world, &["a"]).await;
    for failure in [Failure::NotDone(NotDone::NoLeader), Failure::Unknown] {
        world.node.fail_next(failure);
    }
    world.node.deaf.store(true, Ordering::SeqCst);
    world.node.post(&world.project, "a", &["x"]);
    assert_eq!(job(waiter.await.unwrap()), "a:x");
    assert_eq!(proposals(&world), 3);
}

#[tokio::test(start_paused = true)]
async fn a_failed_try_is_repeated_soon_however_many_queues_others_watch() {
    let world = World::start();
    // The patrol needs 20 s for these lines.
    let mut idle = Vec::new();
    for waiter in 0..20 {
        let names: Vec<_> = (0..256).map(|queue| format!("idle-{waiter}-{queue}")).collect();
        idle.push(wait(&world, &names.iter().map(String::as_str).collect::<Vec<_>>()).await);
    }
    let waiter = wait(&world, &["z"]).await;
    world.node.fail_next(Failure::NotDone(NotDone::NoLeader));
    world.node.post(&world.project, "z", &["x"]);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(job(at_once(waiter).await), "z:x");
    assert_eq!(proposals(&world), 2);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_reaches_nobody_is_not_counted() {
    let world = World::start();
    world.node.post(&world.project, "a", &["x"]);
    // The caller leaves while the command is in flight.
    world.node.hold(true);
    wait(&world, &["a"]).await.abort();
    settle().await;
    world.node.hold(false);
    settle().await;
    // The reply is not written.
    drop(try_once(&world, &["a"]).await.unwrap().expect("undone"));
    settle().await;
    let granted = try_once(&world, &["a"]).await.unwrap().expect("undone again");
    assert_eq!(granted.reserved.message.reserved_count, 1);
}

#[tokio::test(start_paused = true)]
async fn a_try_that_outlasts_the_wait_is_undone() {
    let world = World::start();
    world.node.post(&world.project, "a", &["x"]);
    world.node.hold(true);
    assert!(matches!(try_once(&world, &["a"]).await, Err(ServiceError::Unknown)));
    world.node.hold(false);
    settle().await;
    assert_eq!(job(try_once(&world, &["a"]).await), "a:x");
}

#[tokio::test(start_paused = true)]
async fn abandoned_jobs_return_through_an_election() {
    let world = World::start();
    world.node.post(&world.project, "a", &["x"]);
    let Granted { reserved, undo } = try_once(&world, &["a"]).await.unwrap().unwrap();
    undo.delivered();
    let waiter = wait(&world, &["a"]).await;
    world.node.fail_next(Failure::NotDone(NotDone::NoLeader));
    let held = [(reserved.queue, reserved.message.id, reserved.message.reservation)];
    world.service.abandon(&world.project, held).await;
    assert_eq!(at_once(waiter).await.unwrap().unwrap().reserved.message.reserved_count, 2);
}

#[tokio::test(start_paused = true)]
async fn revocation_a_deleted_project_and_a_drain_end_a_wait() {
    let world = World::start();
    let (service, project) = (&world.service, &world.project);
    let new = NewToken {
        name: "t".into(),
        role: Role::Member,
        expires_at: None,
        allow: Default::default(),
    };
    let minted = service.create_token(Caller::admin(), project, new, None).await.unwrap();
    let caller = service.authenticate(Some(&minted.token)).await.unwrap();
    let waiter = wait_as(&world, caller, &["a"]).await;
    apply(&world, Command::RevokeToken { id: minted.id });
    assert!(matches!(waiter.await.unwrap(), Err(ServiceError::Unauthorized)));

    let waiter = wait(&world, &["a"]).await;
    apply(&world, Command::DeleteProject);
    let ended = waiter.await.unwrap();
    assert!(matches!(ended, Err(ServiceError::Rejected(Rejection::ProjectMissing { .. }))));

    let world = World::start();
    let waiter = wait(&world, &["a", "b"]).await;
    world.service.drain();
    assert!(matches!(at_once(waiter).await, Err(ServiceError::NotDone(NotDone::ShuttingDown))));
}

#[tokio::test(start_paused = true)]
async fn a_wait_over_several_queues_counts_once_towards_the_quota() {
    let world = World::with(Quota { waiters_max: 1, ..Quota::default() });
    let first = wait(&world, &["a", "b", "c"]).await;
    let refused = at_once(wait(&world, &["a"]).await).await;
    assert!(matches!(refused, Err(ServiceError::TooManyWaiters { limit: 1 })));
    assert!(try_once(&world, &["a"]).await.unwrap().is_none(), "a poll does not wait");
    assert!(!first.is_finished());
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_pause_wakes_waiters_that_wrote_nothing_meanwhile() {
    let world = World::start();
    world.node.post(&world.project, "q", &["1", "2"]);
    let (service, length) = (&world.service, Millis::from_secs(5));
    service
        .pause_queue(Caller::admin(), &world.project, name("q"), length, true, None)
        .await
        .unwrap();
    let worker = wait(&world, &["q"]).await;
    let receiver = receive(&world, RECEIVE).await;
    sleep(Duration::from_millis(4500)).await;
    assert_eq!(world.node.reserves(), 0);
    world.node.pass(length.0);
    assert_eq!(job(at_once(worker).await), "q:1");
    assert_eq!(delivered(at_once(receiver).await).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_receive_wakes_when_its_group_unblocks() {
    let world = fifo(3);
    let head = delivered(at_once(receive(&world, Receive { count: 1, ..RECEIVE }).await).await);
    let waiter = receive(&world, RECEIVE).await;
    sleep(Duration::from_millis(2500)).await;
    assert_eq!(world.node.reserves(), 1, "blocked messages cause no tries");
    let (id, delete) = (head[0].id, Action::Delete { reservation: head[0].reservation });
    let deleted =
        world.service.change(Caller::admin(), &world.project, name("q"), id, delete, None);
    assert_eq!(deleted.await.unwrap(), Changed::Done);
    assert_eq!(delivered(at_once(waiter).await).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_attempt_does_not_wait_and_is_not_undone_by_the_first() {
    let world = fifo(2);
    let ask = Receive { attempt: Some("1".into()), ..RECEIVE };
    let lost = at_once(receive(&world, ask.clone()).await).await.unwrap();
    let again = delivered(at_once(receive(&world, ask).await).await);
    assert_eq!(again, lost.messages);
    drop(lost);
    settle().await;
    let (service, queue) = (&world.service, name("q"));
    let found = service.queue(Caller::admin(), &world.project, &queue, Freshness::Current).await;
    assert_eq!(found.unwrap().reserved, 2);
}

#[tokio::test(start_paused = true)]
async fn a_receive_takes_the_queues_wait_unless_it_has_its_own() {
    let world = World::start();
    let default = Receive { wait: None, ..RECEIVE };
    let missing = at_once(receive(&world, default.clone()).await).await;
    assert!(matches!(missing, Err(ServiceError::Rejected(Rejection::QueueMissing { .. }))));
    put_queue(&world, OptionsPatch { wait: Some(Millis::from_secs(9)), ..OptionsPatch::default() });
    let short = receive(&world, Receive { wait: Some(Millis::ZERO), ..RECEIVE }).await;
    assert!(delivered(at_once(short).await).is_empty());
    let waiter = receive(&world, default).await;
    sleep(Duration::from_secs(8)).await;
    assert!(!waiter.is_finished());
    sleep(Duration::from_secs(1)).await;
    assert!(delivered(at_once(waiter).await).is_empty());
}

/// Worlds in which a timer makes a message of `q` reservable in 100 ms: a delay, a reservation, a
/// pause, and the expiry of the message before it.
fn almost_due() -> [World; 4] {
    let (queue, length) = (name("q"), Millis(1_000));
    let posts = |messages| Command::PostMessages { queue: name("q"), messages };
    let keyed = NewMessage { ordering_key: Some(OrderingKey::new("k")), ..NewMessage::default() };
    let expiring = NewMessage { delay: Millis(9_000), expiration: Some(length), ..keyed.clone() };
    let reserve = Command::ReserveMessages {
        queue: name("q"),
        count: 1,
        timeout: Some(length),
        delete: false,
    };
    let pause = Command::Queue(QueueCommand::Pause { queue, length, must_exist: true });
    let cases = [
        vec![posts(vec![NewMessage { delay: length, ..NewMessage::default() }])],
        vec![post("q", "", 1024), reserve],
        vec![post("q", "", 1024), pause],
        vec![posts(vec![expiring, keyed])],
    ];
    cases.map(|commands| {
        let world = World::start();
        commands.into_iter().for_each(|command| apply(&world, command));
        world.node.pass(900);
        world
    })
}

#[tokio::test(start_paused = true)]
async fn a_wait_on_several_queues_sees_what_is_due_before_the_leader_ticks() {
    for world in almost_due() {
        assert!(try_once(&world, &["q"]).await.unwrap().is_none(), "no timer fires early");
        world.node.now_ms.fetch_add(100, Ordering::SeqCst);
        let (queues, until) = ([name("a"), name("q")], pin!(sleep(Duration::from_millis(100))));
        let found = world.service.reserve_any(Caller::admin(), &world.project, &queues, until);
        assert_eq!(job(found.await), "q:");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_that_has_tried_sees_what_is_due_before_the_leader_ticks() {
    for world in almost_due() {
        let ask = Receive { attempt: Some("1".into()), wait: Some(Millis(100)), ..RECEIVE };
        let waiter = receive(&world, ask).await;
        assert_eq!(world.node.reserves(), 1);
        world.node.now_ms.fetch_add(100, Ordering::SeqCst);
        assert_eq!(delivered(waiter.await.unwrap()).len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_writes_nothing_for_distant_timers_or_those_of_other_queues() {
    let [world, ..] = almost_due();
    let messages = vec![NewMessage { delay: Millis::from_secs(60), ..NewMessage::default() }];
    apply(&world, Command::PostMessages { queue: name("a"), messages });
    assert!(try_once(&world, &["a"]).await.unwrap().is_none());
    assert_eq!(proposals(&world), 0);
}
