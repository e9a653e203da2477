//! The push workload: its checker rejects wrong histories, and runs that all have it pass.

use bessemer_model::{MessageId, TaskId};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::push::check::check;
use bessemer_simulator::push::history::{
    Alert, ErrorReport, History, Post, Request, Sink, Source, Step, Subscription,
};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;

/// Each check must have had a case after this many seeds.
const SEEDS_MAX: u64 = 20;

#[test]
fn pushes_hold_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let mut plan = Plan::of(seed).with_task_clients(1);
        plan.settings.groups = 1 + seed as usize % 2;
        let kinds = vec![Fault::KillOne, Fault::Pause, Fault::WallJump];
        let plan = Plan { push: true, ordering: false, upgrade: false, clients: 2, kinds, ..plan };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        assert!(seed > 0 || run(&plan, TraceTo::Hash).hash == report.hash, "a run repeats exactly");
        proofs::add(&mut all, &report.proofs);
        if seed > 0 && proofs::OF_PUSH.iter().all(|name| all.contains_key(name)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_PUSH);
}

fn id(uid: u64) -> MessageId {
    MessageId(100 + uid)
}

fn request(subscriber: &str, uid: u64, arrived_ns: u64, is_accepted: bool) -> Request {
    let accepted_ns = is_accepted.then_some(arrived_ns + 1);
    let webhook_id = Some(format!("{subscriber}-{uid}"));
    Request {
        subscriber: subscriber.into(),
        uid: Some(uid),
        id: id(uid),
        webhook_id,
        arrived_ns,
        accepted_ns,
    }
}

/// Multicast 1 and 2 share a key; 1 fails for `b`. Unicast 3 and 4 share a key. 5 and 6 are jobs.
/// `gone` was removed and `late` was added between 1 and 2.
fn valid() -> History {
    use Source::{Jobs, Multicast, Unicast};
    let posts = [Multicast, Multicast, Unicast, Unicast, Jobs, Jobs].into_iter().zip(1..);
    let post = |(source, uid)| Post { uid, source, id: id(uid), key: Some(0), sent_ns: uid * 10 };
    let subscription = |(name, source, added_ns, removed_ns, delivered): (&str, _, _, _, _)| {
        Subscription { name: name.into(), source, added_ns, removed_ns, delivered }
    };
    let subscriptions = [
        ("a", Multicast, 0, None, 2),
        ("b", Multicast, 0, None, 1),
        ("gone", Multicast, 1, Some(15), 0),
        ("late", Multicast, 15, None, 1),
        ("c", Unicast, 0, None, 1),
        ("d", Unicast, 0, None, 1),
    ];
    let step = |(code, uid, task, completed)| Step { code, uid, task: TaskId(task), completed };
    let stored = [
        (Sink::Copies, 1),
        (Sink::Copies, 2),
        (Sink::Results, 1),
        (Sink::Failures, 2),
        (Sink::Dead, 6),
    ];
    History {
        attempts_max: 2,
        trigger: 2,
        has_chain: true,
        posts: posts.map(post).collect(),
        subscriptions: subscriptions.map(subscription).into(),
        requests: vec![
            request("a", 1, 100, true),
            request("b", 1, 110, false),
            request("a", 2, 120, true),
            request("b", 1, 130, false),
            request("b", 2, 140, true),
            request("late", 2, 150, true),
            request("c", 3, 160, false),
            request("d", 3, 170, true),
            request("c", 4, 180, true),
        ],
        errors: vec![ErrorReport { source: id(1), subscribers: vec!["b".into()] }],
        stored: stored.map(|(sink, uid)| (sink, Some(uid), id(uid))).into(),
        jobs: vec![(Some(5), id(5), false), (Some(6), id(6), false), (Some(5), id(5), true)],
        steps: [(0, 1, 1, true), (1, 1, 2, true), (0, 2, 3, false)].map(step).into(),
        alerts: [(Alert::FixedAscending, 1), (Alert::ProgressiveAscending, 1)].into(),
    }
}

#[test]
fn the_checker_accepts_what_at_least_once_delivery_permits() {
    assert_eq!(check(&valid()).violations, [""; 0]);
    let mut history = valid();
    // A paused node sends a request whose lease has lapsed, after the successor.
    history.requests.push(request("a", 1, 200, true));
    // The report of a success came too late, and the retries failed.
    history.requests.push(request("b", 1, 210, true));
    // A lost attempt of a task runs again.
    history.steps.push(history.steps[0].clone());
    assert_eq!(check(&history).violations, [""; 0]);
}

#[test]
fn the_checker_rejects_wrong_histories() {
    type Change = fn(&mut History);
    let cases: [(&str, Change); 34] = [
        ("changed its webhook-id", |h| h.requests[3].webhook_id = Some("other".into())),
        ("webhook-id of another delivery", |h| h.requests[2].webhook_id = Some("a-1".into())),
        ("has no webhook-id", |h| h.requests[0].webhook_id = None),
        ("neither a nor the error queue", |h| h.requests[2].accepted_ns = None),
        ("neither b nor the error queue", |h| h.errors.clear()),
        ("neither b nor the error queue", |h| h.errors[0].subscribers = vec!["a".into()]),
        ("neither late nor the error queue", |h| drop(h.requests.remove(5))),
        ("neither any subscriber nor", |h| drop(h.requests.pop())),
        ("in the error queue 2 times", |h| h.errors.push(h.errors[0].clone())),
        ("after only 1 attempts", |h| drop(h.requests.remove(3))),
        ("is about a message that was not posted", |h| h.errors[0].source = id(9)),
        ("a got Some(9), which was not posted", |h| h.requests.push(request("a", 9, 200, true))),
        ("a got Some(3), which was not posted", |h| h.requests.push(request("a", 3, 200, true))),
        ("Results got None", |h| h.stored[2].1 = None),
        ("under the other id", |h| h.requests[3].id = id(9)),
        ("under the other id", |h| h.jobs[2].1 = id(9)),
        ("was sent to the removed", |h| h.requests.push(request("gone", 2, 200, true))),
        ("had finished", |h| h.requests[0].accepted_ns = Some(125)),
        ("had finished", |h| h.requests[4].arrived_ns = 125),
        ("had finished", |h| h.requests[8].arrived_ns = 165),
        ("has 0 copies", |h| h.stored.retain(|one| (one.0, one.1) != (Sink::Copies, Some(2)))),
        ("has 2 copies", |h| h.stored.push(h.stored[0])),
        ("has 2 copies", |h| h.stored.extend([(Sink::Shares, Some(3), id(8)); 2])),
        ("overtook", |h| h.stored.swap(0, 1)),
        ("a has 3 deliveries instead of 2", |h| h.subscriptions[0].delivered = 3),
        ("started the tasks", |h| h.steps.push(Step { task: TaskId(9), ..h.steps[0].clone() })),
        ("2 results, 0 failures", |h| h.stored.push(h.stored[2])),
        ("0 results, 0 failures", |h| h.stored.retain(|one| one.0 != Sink::Failures)),
        ("never completed", |h| h.steps[0].completed = false),
        ("0 acks and 0 dead letters", |h| h.jobs[2].2 = false),
        ("1 acks and 1 dead letters", |h| h.jobs[1].2 = true),
        ("FixedAscending fired 0 times", |h| h.alerts.clear()),
        ("FixedDescending fired 1 times", |h| h.alerts.extend([(Alert::FixedDescending, 1)])),
        ("nothing to check", |h| *h = History { trigger: 1, ..History::default() }),
    ];
    for (number, (expected, change)) in cases.into_iter().enumerate() {
        let mut history = valid();
        change(&mut history);
        let violations = check(&history).violations;
        assert!(violations.iter().any(|one| one.contains(expected)), "{number}: {violations:#?}");
    }
}
