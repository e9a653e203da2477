//! Move tasks under the leader's duty, and kicks that take several commands.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::{Failure, Millis, MoveStatus, MoveTask, NewMessage, NotDone, QueueName};
use bessemer_service::{Caller, Freshness, NewMove};

fn dead() -> QueueName {
    QueueName::new("dead")
}

/// Starts to move so many messages from `dead` to `work`.
async fn start(count: usize, per_second: Option<u32>) -> World {
    let world = World::start();
    world.node.post(&world.project, "work", &[]);
    for _ in 0..count / 50 {
        world.node.post(&world.project, "dead", &["x"; 50]);
    }
    let (service, work) = (&world.service, Some(QueueName::new("work")));
    let new = NewMove { target: work, per_second, ..NewMove::default() };
    service.start_move(Caller::admin(), &world.project, dead(), new, None).await.unwrap();
    world
}

/// The task after so many seconds on the node's clock, which the log follows only when it is written.
async fn after(world: &World, seconds: u64) -> MoveTask {
    for _ in 0..seconds * 100 {
        world.node.now_ms.fetch_add(10, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (service, project) = (&world.service, &world.project);
    service
        .move_tasks(Caller::admin(), project, &dead(), Freshness::Current)
        .await
        .unwrap()
        .remove(0)
}

fn proposals(world: &World) -> u64 {
    world.node.proposals.load(Ordering::SeqCst)
}

#[tokio::test(start_paused = true)]
async fn a_task_without_a_rate_runs_to_its_end_and_then_costs_nothing() {
    let world = start(350, None).await;
    let task = after(&world, 1).await;
    assert_eq!((task.status, task.moved), (MoveStatus::Completed, 350));
    let before = proposals(&world);
    assert!(before <= 6, "{before} proposals");
    after(&world, 5).await;
    assert_eq!(proposals(&world), before);
}

#[tokio::test(start_paused = true)]
async fn a_task_keeps_its_rate_until_it_is_cancelled() {
    let world = start(200, Some(10)).await;
    let task = after(&world, 5).await;
    assert!((45..=60).contains(&task.moved), "{task:?}");
    assert!(proposals(&world) <= 2 * task.moved, "{} proposals", proposals(&world));
    let cancelled =
        world.service.cancel_move(Caller::admin(), &world.project, dead(), task.id, None);
    let cancelled = cancelled.await.unwrap();
    assert_eq!(cancelled.status, MoveStatus::Cancelled);
    assert_eq!(after(&world, 3).await, cancelled);
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_continues_a_task() {
    let world = start(100, Some(20)).await;
    after(&world, 1).await;
    world.node.no_leader.store(true, Ordering::SeqCst);
    let halted = after(&world, 2).await;
    assert_eq!((halted.status, after(&world, 3).await.moved), (MoveStatus::Running, halted.moved));
    world.node.fail_next(Failure::NotDone(NotDone::NoLeader));
    world.node.no_leader.store(false, Ordering::SeqCst);
    let task = after(&world, 8).await;
    assert_eq!((task.status, task.moved), (MoveStatus::Completed, 100));
}

#[tokio::test]
async fn a_large_kick_takes_several_commands() {
    let world = World::start();
    let (service, project, admin) = (&world.service, &world.project, Caller::admin());
    let delayed = NewMessage { delay: Millis::from_secs(60), ..NewMessage::default() };
    for _ in 0..12 {
        service.post(admin, project, dead(), vec![delayed.clone(); 100], None).await.unwrap();
    }
    for (count_max, kicked) in [(0, 0), (1100, 1100), (u32::MAX, 100)] {
        assert_eq!(service.kick_up_to(admin, project, &dead(), count_max).await.unwrap(), kicked);
    }
}
