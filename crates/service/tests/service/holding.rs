//! Messages held by a consumer: prolonged while it lives, settled by number, given back at its end.

use std::future::pending;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::{
    Command, Failure, Handle, Millis, NotDone, ProjectId, QueueName, Rejection, Request,
};
use bessemer_service::{Caller, Freshness, Holding, ServiceError, Settle};

const TIMEOUT: Millis = Millis::from_secs(60);
const ACK: Settle = Settle::Ack;
const RELEASE: Settle = Settle::Release { delay: Millis::ZERO };

fn queue() -> QueueName {
    QueueName::new("q")
}

async fn hold(world: &World) -> Holding {
    let (service, project) = (world.service.clone(), world.project.clone());
    let always = Box::pin(pending());
    service
        .hold(Caller::admin().clone(), project, queue(), Some(TIMEOUT), always)
        .await
        .expect("held")
}

/// Takes `count` messages that are there; gives the first number.
async fn take(holding: &Holding, count: usize) -> u64 {
    let mut delivery = holding.reserve(count as u32, Millis::ZERO).await.expect("reserved");
    assert_eq!(delivery.messages.len(), count);
    holding.take(&mut delivery)
}

/// Lets every task run until it can only wait for time.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

async fn reserved(world: &World) -> u64 {
    let (name, now) = (queue(), Freshness::Current);
    let found = world.service.queue(Caller::admin(), &world.project, &name, now).await;
    found.expect("there").reserved
}

/// How often the messages were reserved, oldest first.
async fn counts(world: &World) -> Vec<u32> {
    let (name, now) = (queue(), Freshness::Current);
    let found = world.service.peek(Caller::admin(), &world.project, &name, 100, now).await;
    found.expect("there").iter().map(|message| message.reserved_count).collect()
}

/// Lets log time and the node's clock pass together.
async fn pass(world: &World, seconds: u64) {
    for _ in 0..seconds {
        tokio::time::sleep(Duration::from_secs(1)).await;
        world.node.pass(1000);
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_heard_stays_reserved_for_as_long_as_it_is_held() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b", "c"]);
    let holding = hold(&world).await;
    take(&holding, 3).await;
    holding.heard();
    let before = world.node.proposals.load(Ordering::SeqCst);
    pass(&world, 300).await;
    assert_eq!(reserved(&world).await, 3, "five timeouts later");
    let touches = world.node.proposals.load(Ordering::SeqCst) - before;
    assert!((5..=11).contains(&touches), "{touches}: all at once, at half of the time");
    drop(holding);
    settle().await;
    assert_eq!(reserved(&world).await, 0);
    assert_eq!(counts(&world).await, [1, 1, 1], "the server's extensions are not deliveries");
}

#[tokio::test(start_paused = true)]
async fn what_nobody_heard_is_not_prolonged_and_goes_back_uncounted() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b"]);
    let holding = hold(&world).await;
    take(&holding, 1).await;
    holding.heard();
    take(&holding, 1).await;
    drop(holding);
    settle().await;
    assert_eq!(counts(&world).await, [1, 0], "only the first was the consumer's");

    let holding = hold(&world).await;
    take(&holding, 2).await;
    pass(&world, 61).await;
    assert_eq!(reserved(&world).await, 0, "who does not read holds nothing for long");
}

#[tokio::test(start_paused = true)]
async fn each_delivery_gets_its_own_result_in_order() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b", "c", "d"]);
    let holding = hold(&world).await;
    assert_eq!(take(&holding, 4).await, 1);
    holding.heard();
    let settled = holding.settle(vec![(2, ACK), (9, ACK), (1, RELEASE), (3, ACK), (3, ACK)]).await;
    let missing = |result: &Result<(), Failure>| {
        matches!(result, Err(Failure::Rejected(Rejection::MessageMissing { .. })))
    };
    assert_eq!(
        settled.iter().map(Result::is_ok).collect::<Vec<_>>(),
        [true, false, true, true, false]
    );
    assert!(
        missing(&settled[1]) && missing(&settled[4]),
        "never given, and given once: {settled:?}"
    );
    assert_eq!(holding.count(), 1);
    drop(holding);
    settle().await;
    assert_eq!(counts(&world).await, [1, 1], "a and d");
}

#[tokio::test(start_paused = true)]
async fn an_ack_that_was_not_taken_can_be_sent_again() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a"]);
    let holding = hold(&world).await;
    take(&holding, 1).await;
    for failure in [Failure::NotDone(NotDone::Overloaded), Failure::Unknown] {
        world.node.fail_next(failure.clone());
        assert_eq!(holding.settle(vec![(1, ACK)]).await, [Err(failure)]);
        assert_eq!(holding.count(), 1, "still held");
    }
    assert_eq!(holding.settle(vec![(1, ACK)]).await, [Ok(())]);
    assert_eq!(holding.count(), 0);
}

/// Someone else's acknowledgement is never taken for one's own.
#[tokio::test(start_paused = true)]
async fn when_some_were_gone_nobody_is_told_that_his_ack_succeeded() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b"]);
    let holding = hold(&world).await;
    take(&holding, 2).await;
    // Both lapse; another consumer takes and acknowledges the first.
    world.node.pass(TIMEOUT.0 + 1);
    let other = hold(&world).await;
    take(&other, 1).await;
    assert_eq!(other.settle(vec![(1, ACK)]).await, [Ok(())]);
    let settled = holding.settle(vec![(1, ACK), (2, ACK)]).await;
    assert!(settled.iter().all(Result::is_err), "{settled:?}");

    world.node.post(&world.project, "q", &["c"]);
    let mut delivery = holding.reserve(2, Millis::ZERO).await.expect("reserved");
    let first = delivery.messages[0].clone();
    let number = holding.take(&mut delivery);
    let handle = Handle { message: first.id, reservation: Some(first.reservation) };
    let command = Command::AckMessage { queue: queue(), handle };
    let project = world.project.clone();
    world
        .node
        .apply(Request { project, retry: None, origin: None, command })
        .expect("acknowledged elsewhere");
    let settled = holding.settle(vec![(number, ACK), (number + 1, ACK)]).await;
    assert_eq!(
        settled,
        [Err(Failure::Unknown), Err(Failure::Unknown)],
        "the log tells a number only"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stale_delivery_does_not_hold_back_those_beside_it() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b", "c"]);
    let holding = hold(&world).await;
    let mut delivery = holding.reserve(3, Millis::ZERO).await.expect("reserved");
    let second = delivery.messages[1].clone();
    holding.take(&mut delivery);
    let command = Command::ReleaseMessage {
        queue: queue(),
        message: second.id,
        reservation: second.reservation,
        delay: Millis::ZERO,
    };
    let project = world.project.clone();
    world
        .node
        .apply(Request { project, retry: None, origin: None, command })
        .expect("released by its owner");
    let settled = holding.settle(vec![(1, ACK), (2, ACK), (3, RELEASE)]).await;
    assert_eq!(settled[0], Ok(()));
    assert!(matches!(settled[1], Err(Failure::Rejected(Rejection::ReservationStale { .. }))));
    assert_eq!(settled[2], Ok(()));
}

#[tokio::test]
async fn holding_needs_a_right_a_possible_time_and_without_one_a_queue() {
    let world = World::start();
    let hold = async |caller: Caller, timeout| {
        let (service, project) = (world.service.clone(), world.project.clone());
        service.hold(caller, project, queue(), timeout, Box::pin(pending())).await.err()
    };
    let foreign = Caller::new(bessemer_service::Principal::Token {
        project: ProjectId::new("other"),
        role: bessemer_model::Role::Owner,
        id: bessemer_model::TokenId::new("t"),
        name: "".into(),
        allow: Default::default(),
    });
    assert!(matches!(hold(foreign, None).await, Some(ServiceError::Forbidden(_))));
    let code = |error: Option<ServiceError>| match error {
        Some(ServiceError::Rejected(rejection)) => rejection.code(),
        other => panic!("not rejected: {other:?}"),
    };
    assert_eq!(code(hold(Caller::admin().clone(), Some(Millis(999))).await), "TimeOutOfRange");
    assert_eq!(code(hold(Caller::admin().clone(), None).await), "QueueMissing");
    assert!(hold(Caller::admin().clone(), Some(Millis(1000))).await.is_none());
}
