//! The ordering workload: its checker rejects wrong histories, and runs that all have it pass.

use std::time::Duration;

use bessemer_model::{
    MessageId, Millis, MoveId, MoveStatus, MoveTask, Priority, QueueName, ReservationId,
};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::ordering::check::check;
use bessemer_simulator::ordering::history::{Event, History, Stored, Wait};
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

/// Each check must have had a case after this many seeds.
const SEEDS_MAX: u64 = 10;

#[test]
fn order_holds_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let mut plan = Plan::of(seed).with_task_clients(0);
        plan.settings.groups = 1 + seed as usize % 2;
        let kinds = vec![Fault::KillOne, Fault::Isolate, Fault::Transfer];
        let plan =
            Plan { ordering: true, upgrade: false, remote: false, clients: 1, kinds, ..plan };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        assert!(seed > 0 || run(&plan, TraceTo::Hash).hash == report.hash, "a run repeats exactly");
        proofs::add(&mut all, &report.proofs);
        if seed > 0 && proofs::OF_ORDERING.iter().all(|name| all.contains_key(name)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_ORDERING);
}

fn stored(uid: u64, queue: &str, priority: u32) -> Event {
    Event::Stored(Stored {
        id: MessageId(uid),
        uid: Some(uid),
        queue: QueueName::new(queue),
        group: queue.starts_with("fifo").then(|| queue.into()),
        priority: Priority(priority),
        is_delayed: false,
    })
}

/// Queues `a` and `b` have the messages 3 to 5.
fn delivered(ids: &[u64], reservation: u128, until: u64) -> Event {
    let messages = ids.iter().map(|id| (MessageId(*id), ReservationId(reservation))).collect();
    let among =
        ["a", "b"].into_iter().filter(|_| (3..=5).contains(&ids[0])).map(QueueName::new).collect();
    Event::Delivered { messages, until: Millis(until), among }
}

fn removed(id: u64, by: u128) -> Event {
    Event::Removed { id: MessageId(id), by: Some(ReservationId(by)) }
}

/// Event number `n` is at log time `n`.
fn valid() -> History {
    let log = [
        stored(1, "fifo", 1024),
        stored(2, "fifo", 1024),
        delivered(&[1, 2], 1, 100),
        delivered(&[1, 2], 1, 100),
        Event::Deadline { id: MessageId(1), reservation: ReservationId(1), until: Millis(4) },
        delivered(&[1], 2, 100),
        removed(1, 2),
        removed(2, 1),
        Event::Duplicate { uid: Some(1), first: MessageId(1) },
        stored(3, "a", 9),
        stored(4, "b", 9),
        stored(5, "b", 0),
        delivered(&[5], 3, 100),
        Event::Paused { queue: QueueName::new("a"), until: Millis(15) },
        delivered(&[4], 4, 100),
        delivered(&[3], 5, 100),
        removed(3, 5),
        removed(4, 4),
        removed(5, 3),
        stored(7, "fifo-poison", 1024),
        stored(8, "fifo", 1024),
        delivered(&[7], 6, 22),
        delivered(&[8], 7, 23),
        delivered(&[7], 8, 24),
        delivered(&[8], 9, 25),
        removed(7, 8),
        removed(8, 9),
    ];
    let wait = |began, ready, ended| Wait {
        began_at: Duration::from_secs(began),
        ready_at: Duration::from_secs(ready),
        ended_at: Duration::from_secs(ended),
    };
    let task = MoveTask {
        id: MoveId(1),
        source: QueueName::new("dead"),
        target: None,
        per_second: None,
        status: MoveStatus::Completed,
        started_at: Millis(0),
        total: 3,
        moved: 3,
        next_step_at: Millis(0),
        mode: Default::default(),
        left: Default::default(),
    };
    History {
        log: (0..).map(Millis).zip(log).collect(),
        seen: vec![(Some(1), MessageId(1))],
        // The first is slow because of the faults.
        waits: vec![wait(1, 2, 31), wait(40, 41, 42)],
        moves: vec![task],
        recovered_at: Some(Duration::from_secs(30)),
    }
}

#[test]
fn the_checker_accepts_a_valid_history_and_examines_every_rule() {
    let (proofs, violations) = check(&valid());
    assert_eq!(violations, [""; 0]);
    assert_eq!(Vec::from_iter(proofs.into_keys()), proofs::OF_ORDERING);
}

#[test]
fn the_checker_rejects_wrong_histories() {
    type Change = fn(&mut History);
    let cases: [(&str, Change); 19] = [
        ("starved", |h| drop(h.log.remove(22))),
        ("starved", |h| drop(h.log.remove(23))),
        ("of its group", |h| h.log[2].1 = delivered(&[2, 1], 1, 100)),
        ("of its group", |h| h.log[2].1 = delivered(&[2], 1, 100)),
        ("two holders", |h| h.log[5].1 = delivered(&[1, 2], 2, 100)),
        ("two holders", |h| drop(h.log.remove(4))),
        ("superseded handle", |h| h.log[6].1 = removed(1, 1)),
        ("deleted twice", |h| h.log.push(h.log[6].clone())),
        ("is not there", |h| h.log.push(h.log[5].clone())),
        ("stored twice", |h| h.log[8].1 = stored(1, "fifo", 1024)),
        ("the other message", |h| {
            h.log[8].1 = Event::Duplicate { uid: Some(1), first: MessageId(2) }
        }),
        ("with priority 9 overtook", |h| h.log[12].1 = delivered(&[3], 3, 100)),
        ("with priority 9 overtook", |h| drop(h.log.remove(13))),
        ("from a paused queue", |h| h.log[15].0 = Millis(14)),
        ("never deleted", |h| drop(h.log.pop())),
        ("which was not stored", |h| h.seen.push((Some(6), MessageId(6)))),
        ("was not woken", |h| h.waits[1].ended_at = Duration::from_secs(60)),
        ("did not move all", |h| h.moves[0].moved = 2),
        ("nothing to check", |h| *h = History::default()),
    ];
    for (number, (expected, change)) in cases.into_iter().enumerate() {
        let mut history = valid();
        change(&mut history);
        let (_, violations) = check(&history);
        assert!(violations.iter().any(|one| one.contains(expected)), "{number}: {violations:#?}");
    }
}
