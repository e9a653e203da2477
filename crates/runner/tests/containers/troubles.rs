//! Engines that fail, and what somebody does to containers by hand.

use std::sync::atomic::Ordering;

use bessemer_model::TaskId;
use bessemer_model::work::{End, Job};
use bessemer_runner::backend::{Backend, NoPlace};

use crate::machine::{Fault, Machine, SECOND, begin, count, has_written, job, now, run, until};

/// The engine has made a container, or started it, and nobody heard of that: the task has another one, and what there is
/// of the first goes.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn what_an_engine_did_without_a_word_leaves_nothing() {
    let machine = Machine::new();
    for (boot, part) in (1..).zip(["/containers/create", "/start", "/json"]) {
        for fault in [Fault::Mute, Fault::Denies] {
            let (processes, _) = machine.start(boot).await;
            machine.goes_wrong(part, fault);
            assert_eq!(run(&processes, job(1, "echo began")).await.2, "began\n");
            // Also one that it has removed.
            machine.goes_wrong("/containers/bessemer", fault);
            processes.end().await;
            processes.tidy().await;
            assert_eq!(count(&machine.path("a/boxes")), 0);
        }
    }
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_that_the_engine_keeps_is_told_of_until_it_is_gone() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    machine.goes_wrong("DELETE -task-", Fault::Refuses);
    assert_eq!(run(&processes, job(1, "true")).await.0, End::Complete);
    machine.has_made(3).await;
    let stuck = || machine.stuck.load(Ordering::Relaxed);
    // One that ends tries three times, and the operator is told after five.
    processes.end().await;
    // These wait for their turn.
    processes.tidy().await;
    processes.tidy().await;
    assert_eq!(stuck(), 0);
    processes.end().await;
    assert_eq!(stuck(), 3);
    machine.is_well();
    processes.end().await;
    processes.tidy().await;
    assert_eq!(stuck(), 0);
}

/// What runs goes on, and what cannot begin may do so elsewhere.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn an_engine_that_hangs_holds_up_no_worker() {
    let machine = Machine::with_short_timeout();
    let (processes, _) = machine.start(1).await;
    let mut place = begin(&processes, job(1, "sleep 2; echo whole"), 60 * SECOND).await;
    machine.goes_wrong("", Fault::Hangs);
    // No container waits for another project.
    let other = Job { project: 2, ..job(2, "true") };
    match processes.prepare(1, other.clone(), None).await {
        Err(NoPlace::Machine(why)) => assert!(why.contains("not respond within 10 s"), "{why}"),
        Err(NoPlace::Task(why)) => panic!("it is no fault of the task: {why}"),
        Ok(_) => panic!("nobody has made a container"),
    }
    assert_eq!(place.ended().await.unwrap().end, End::Complete);
    assert_eq!(place.log().await.tail, b"whole\n");
    place.remove().await;
    processes.tidy().await;
    machine.is_well();
    assert_eq!(run(&processes, Job { task: TaskId(3), ..other }).await.0, End::Complete);
    processes.end().await;
    assert_eq!(count(&machine.path("a/boxes")), 0);
}

/// What runs is not the engine's: whoever begins anew has it run on, within its lease.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn an_engine_that_hangs_holds_up_no_runner_that_begins_anew() {
    let machine = Machine::with_short_timeout();
    let (processes, _) = machine.start(1).await;
    let mut place = begin(&processes, job(1, "echo here; sleep 9; echo whole"), 60 * SECOND).await;
    has_written(&mut *place).await;
    // Less than the engine has for an answer.
    place.prolong(now() + 8 * SECOND).await;
    drop((place, processes));
    machine.goes_wrong("", Fault::Hangs);
    let (processes, mut found) = machine.start(2).await;
    let (_, _, mut place) = found.pop().expect("it runs");
    place.prolong(now() + 60 * SECOND).await;
    assert!(!processes.is_fit().await, "nothing can begin here");
    assert_eq!(place.ended().await.unwrap().end, End::Complete);
    assert_eq!(place.log().await.tail, b"here\nwhole\n");
    machine.is_well();
    assert!(processes.is_fit().await);
    place.remove().await;
    processes.end().await;
}

/// What somebody does to a container by hand, while its worker runs.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_that_somebody_removes_or_pauses_has_lost_its_task() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    // That one stands still is only seen at the end of its lease.
    for (words, lease) in [("rm --force", 99), ("pause", 5)] {
        let mut place = begin(&processes, job(1, "echo here; sleep 60"), lease * SECOND).await;
        has_written(&mut *place).await;
        let find = format!(
            "for name in $(ls {}); do docker top $name | grep -q 'sleep 60' && echo $name; done; true",
            machine.path("a/boxes").display()
        );
        let name = machine.by_hand(find).await;
        machine.by_hand(format!("docker {words} {name}")).await;
        assert!(place.ended().await.is_none(), "{words}: it is to run again");
        place.remove().await;
    }
    processes.end().await;
    assert_eq!(count(&machine.path("a/boxes")), 0);
}

/// Containers that wait in it would run their workers without a network.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_network_that_somebody_removes_is_made_again() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    // All that share it have the name of the container that holds it.
    let holder = run(&processes, job(1, "hostname")).await.2;
    // Its own, one that waits, and the next.
    until("one waits", || count(&machine.path("a/boxes")) >= 3).await;
    machine.by_hand(format!("docker rm --force {holder}")).await;
    let (end, why, log) = run(&processes, job(2, "ip link show eth0")).await;
    assert_eq!(end, End::Complete, "{why}: {log}");
    processes.end().await;
}
