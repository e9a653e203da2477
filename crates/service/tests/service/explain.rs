//! Explanations that depend on time or on the bounds of counting.

use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::{Millis, NewMessage, OrderingKey, QueueName, Rules};
use bessemer_service::{
    BoundedCount, Caller, Examination, Freshness, QueueExplanation, Reserve, WaitKind,
};

fn queue() -> QueueName {
    QueueName::new("q")
}

async fn examine(world: &World) -> Examination {
    world.service.examine(Caller::admin(), &world.project, Freshness::Current).await.unwrap()
}

async fn explain(world: &World) -> QueueExplanation {
    examine(world).await.explain_queue(&queue()).unwrap()
}

async fn main_cause(world: &World) -> (WaitKind, bool) {
    let cause = explain(world).await.causes.remove(0);
    (cause.kind, cause.needs_action)
}

async fn post(world: &World, count: usize, key: impl Fn(usize) -> String) {
    let keys = (0..count).map(|number| Some(OrderingKey::new(key(number))));
    let messages = keys.map(|ordering_key| NewMessage { ordering_key, ..NewMessage::default() });
    let (admin, project) = (Caller::admin(), &world.project);
    let post =
        world.service.post_each(admin, project, queue(), messages.collect(), Rules::Native, None);
    post.await.unwrap();
}

async fn reserve(world: &World) {
    let timeout = Some(Millis::from_secs(3_600));
    let ask = Reserve { count: 1, timeout, delete: false, wait: Millis::ZERO };
    let held = world.service.reserve(Caller::admin(), &world.project, &queue(), ask, None).await;
    held.unwrap().undo.take().unwrap().delivered();
    world.service.flush_activity(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn attention_names_the_message_that_has_blocked_its_key_for_five_minutes() {
    let world = World::start();
    post(&world, 300, |_| "k".into()).await;
    reserve(&world).await;
    assert_eq!(main_cause(&world).await, (WaitKind::Blocked, false));
    world.node.pass(300_000);
    assert_eq!(main_cause(&world).await, (WaitKind::Blocked, true));
    let id = explain(&world).await.blockers[0].status.id;
    let detail = examine(&world).await.run().unwrap().items.remove(0).detail;
    let expected = format!("Message {id} blocks 299 messages with ordering key \"k\".");
    assert!(detail.starts_with(&expected), "{detail}");
}

#[tokio::test(start_paused = true)]
async fn missing_consumers_are_told_from_slow_ones() {
    let world = World::start();
    post(&world, 3, |number| number.to_string()).await;
    assert_eq!(main_cause(&world).await, (WaitKind::NoConsumer, false));
    world.node.pass(300_000);
    reserve(&world).await;
    assert_eq!(main_cause(&world).await, (WaitKind::Backlog, true));
    world.node.pass(600_000);
    let cause = explain(&world).await.causes.remove(0);
    assert!(cause.kind == WaitKind::NoConsumer && cause.since.is_some(), "{cause:?}");
    assert!(cause.detail.contains("10 minutes ago"), "{cause:?}");
}

#[tokio::test(start_paused = true)]
async fn the_oldest_blocker_is_found_behind_more_keys_than_are_examined() {
    let world = World::start();
    post(&world, 2, |_| "the last key".into()).await;
    reserve(&world).await;
    for _ in 0..2 {
        post(&world, 1_000, |number| number.to_string()).await;
    }
    let found = explain(&world).await;
    assert_eq!(found.blocked, BoundedCount { count: 1_001, is_partial: false });
    assert_eq!((found.available, found.has_more_blockers), (1_000, true));
    assert_eq!(found.blockers[0].key.as_str(), "the last key");
    let stats = world
        .service
        .queue_stats(Caller::admin(), &world.project, &queue(), Freshness::Current)
        .await;
    assert_eq!(stats.unwrap().1, BoundedCount { count: 250, is_partial: true });
}
