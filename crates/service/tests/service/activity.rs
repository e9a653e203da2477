//! What a node reports about its tokens and consumers, and how often.

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::activity::CONSUMERS_MAX;
use bessemer_model::{Failure, Millis, QueueName, Role};
use bessemer_service::{Caller, Consumers, Freshness, NewToken, Reserve};

fn start() -> World {
    let world = World::start();
    world.node.post(&world.project, "q", &["a"]);
    let service = world.service.clone();
    tokio::spawn(async move { service.report_activity().await });
    world
}

/// Advances the paused clock and log time together. Returns the proposals in that time.
async fn pass(world: &World, seconds: u64) -> u64 {
    let before = world.node.proposals.load(SeqCst);
    for _ in 0..seconds {
        world.node.pass(1000);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    world.node.proposals.load(SeqCst) - before
}

fn from(address: &str) -> Caller {
    Caller { address: address.into(), ..Caller::admin().clone() }
}

async fn poll(world: &World, caller: &Caller, queue: &str) -> bool {
    let ask = Reserve { count: 1, timeout: None, delete: true, wait: Millis::ZERO };
    world.service.reserve(caller, &world.project, &QueueName::new(queue), ask, None).await.is_ok()
}

async fn consumers(world: &World, queue: &str) -> (Millis, Consumers) {
    let (World { service, project, .. }, queue) = (world, QueueName::new(queue));
    service.queue_consumers(Caller::admin(), project, &queue, Freshness::Current).await.unwrap()
}

async fn active(world: &World, queue: &str) -> usize {
    let (now, found) = consumers(world, queue).await;
    found.active(now)
}

#[tokio::test(start_paused = true)]
async fn a_fleet_costs_one_proposal_per_period_and_none_once_it_is_gone() {
    let (world, mut reports) = (start(), 0);
    assert_eq!(pass(&world, 61).await, 0);
    for _ in 0..20 {
        for number in 0..2 * CONSUMERS_MAX {
            assert!(poll(&world, &from(&number.to_string()), "q").await);
        }
        reports += pass(&world, 5).await;
        assert_eq!(active(&world, "q").await, CONSUMERS_MAX);
    }
    // The first sighting, and the periods that end at 90, 120 and 150 s.
    assert_eq!(reports, 4);
    assert_eq!((pass(&world, 30).await, pass(&world, 120).await), (1, 0));
    assert_eq!(active(&world, "q").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_parked_reserve_and_an_open_stream_stay_active_until_they_end() {
    let world = start();
    poll(&world, &from("parked"), "q").await;
    let (service, project) = (world.service.clone(), world.project.clone());
    let (queue, allowed) = (QueueName::new("q"), Box::pin(pending::<()>()));
    let stream = service.clone().hold(from("stream"), project.clone(), queue, None, allowed).await;
    let parked = tokio::spawn(async move {
        let (caller, queues) = (from("parked"), [QueueName::new("q")]);
        service.reserve_any(&caller, &project, &queues, pin!(pending::<()>())).await
    });
    for _ in 0..10 {
        pass(&world, 25).await;
        assert_eq!(active(&world, "q").await, 2);
    }
    parked.abort();
    drop(stream);
    pass(&world, 95).await;
    assert_eq!(active(&world, "q").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_report_is_repeated_with_the_original_time() {
    let world = start();
    poll(&world, Caller::admin(), "q").await;
    let polled_ms = world.node.now_ms.load(SeqCst);
    world.node.no_leader.store(true, SeqCst);
    pass(&world, 100).await;
    world.node.no_leader.store(false, SeqCst);
    world.node.fail_next(Failure::Unknown);
    pass(&world, 15).await;
    let seen = consumers(&world, "q").await.1.last_seen().unwrap();
    assert!(seen.0.abs_diff(polled_ms) <= 1000, "{seen} for {polled_ms}");
}

#[tokio::test(start_paused = true)]
async fn polls_of_a_missing_queue_are_not_reported_and_do_not_delay_later_ones() {
    let world = start();
    assert!(!poll(&world, Caller::admin(), "later").await);
    assert_eq!(pass(&world, 2).await, 0);
    // Between two rounds of the reporter, or it would report during the poll.
    tokio::time::sleep(Duration::from_millis(500)).await;
    world.node.post(&world.project, "later", &["a"]);
    assert!(poll(&world, Caller::admin(), "later").await);
    assert_eq!((pass(&world, 2).await, active(&world, "later").await), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_secret_is_no_use_and_a_forbidden_poll_no_consumer() {
    let world = start();
    let (World { service, project, .. }, admin) = (&world, Caller::admin());
    let new = NewToken::new("reader", Role::Reader);
    let minted = service.create_token(admin, project, new, None).await.unwrap();
    let wrong = format!("bsm_{}_{}", minted.id, "0".repeat(64));
    assert!(service.authenticate(Some(&wrong)).await.is_err());
    assert_eq!(pass(&world, 2).await, 0);
    let reader = service.authenticate(Some(&minted.token)).await.unwrap();
    assert!(!poll(&world, &reader, "q").await);
    assert_eq!((pass(&world, 2).await, active(&world, "q").await), (1, 0));
    let listed = service.list_tokens(admin, project, "", 9, Freshness::Current).await.unwrap();
    assert!(listed[0].used_at > listed[0].created_at);
}
