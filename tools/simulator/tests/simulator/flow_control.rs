//! The flow workload: its checker rejects wrong histories, and runs that all have it pass.

use bessemer_model::work::{End, LimitsPatch, Rate, RetryHint};
use bessemer_model::{Millis, RunnerId, TaskId};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::flow::check::{Findings, check};
use bessemer_simulator::flow::group_retries::Retry;
use bessemer_simulator::flow::history::{Event, Group, History, Task};
use bessemer_simulator::flow::shared::{self, SHARED};
use bessemer_simulator::flow::{CALLBACK, KEYED, LARGE};
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::trace::TraceTo;
use serde_json::{Value, json};

/// Each check must have had a case after this many seeds.
const SEEDS_MAX: u64 = 10;

#[test]
fn limits_hold_under_faults_and_each_check_has_a_case() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let plan = Plan { flow: true, upgrade: false, ..Plan::of(seed).with_task_clients(0) };
        let kinds = vec![Fault::KillOne, Fault::Isolate, Fault::Transfer];
        let plan = Plan { push: false, ordering: false, remote: false, clients: 1, kinds, ..plan };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        proofs::add(&mut all, &report.proofs);
        if proofs::OF_FLOW.iter().all(|name| all.get(name) > Some(&0)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_FLOW);
}

#[test]
fn a_shared_slot_keeps_its_concurrency_its_memory_and_lost_tasks_out() {
    // Task 1 loses its instance in its first attempt, and task 5 is large.
    let violations = |starts: &[u64]| {
        let code = |id| if id == 5 { LARGE } else { SHARED };
        let task = |id| (TaskId(id), Task { code: code(id).into(), ..Task::default() });
        let start = |id: &u64| Event::Started { task: TaskId(*id), runner: RunnerId::new("a") };
        let events = starts.iter().map(|id| (Millis(0), start(id))).collect();
        let history = History { tasks: (1..=5).map(task).collect(), events, ..History::default() };
        let mut findings = Findings::default();
        shared::check(&history, &[(TaskId(1), 1)].into(), &mut findings);
        findings.violations.len()
    };
    assert_eq!(
        [&[1, 2, 3][..], &[1, 1], &[1, 2, 3, 4], &[1, 1, 2], &[2, 5]].map(violations),
        [0, 0, 1, 1, 1]
    );
}

fn update(id: &str) -> Value {
    json!({"id": id, "unique": "x"})
}

fn unique(task: u64, id: &str, replace: bool, existed: bool) -> Event {
    Event::Unique { task: TaskId(task), payload: update(id), replace, existed }
}

fn limits(key_concurrency: u32, rate: u32, key_rate: u32) -> Event {
    let per_second = |count| Some(Some(Rate { count, period: Millis(1_000), burst: 1 }));
    let patch = LimitsPatch {
        key_concurrency: Some(Some(key_concurrency)),
        rate: per_second(rate),
        key_rate: per_second(key_rate),
        ..LimitsPatch::default()
    };
    Event::Limits { code: KEYED.into(), patch }
}

/// Tasks 1 and 2 are members with one key, 3 retries 1, and 4 is the callback. The unique task 5
/// is replaced, loses its runner, and gets the successor 6.
fn valid() -> History {
    let member = |id| json!({"id": id, "group": "g", "key": "a"});
    let counts = json!({"group": "g", "total": 2, "complete": 2, "failed": 0, "cancelled": 0});
    let task = |payload, created_at, ended_at| Task {
        code: KEYED.into(),
        payload,
        created_at: Millis(created_at),
        ended: Some((Millis(ended_at), End::Complete)),
        ..Task::default()
    };
    let failed = Some((Millis(200), End::Error));
    let tasks = [
        Task { ended: failed, again: Some(TaskId(3)), ..task(member("1"), 0, 200) },
        task(member("2"), 0, 300),
        Task { retry: 1, delay: Millis(150), ..task(member("1"), 200, 500) },
        Task { code: CALLBACK.into(), ..task(counts, 500, 600) },
        task(update("b"), 700, 1_000),
        task(update("c"), 900, 1_200),
    ];
    let start = |task| Event::Started { task: TaskId(task), runner: RunnerId::new("r") };
    let stop = |task| Event::Stopped { task: TaskId(task) };
    let events = [
        (0, limits(2, 10, 10)),
        (0, start(1)),
        (100, start(2)),
        (150, limits(1, 10, 10)),
        (200, stop(1)),
        (300, stop(2)),
        (360, start(3)),
        (500, stop(3)),
        (700, unique(5, "a", false, false)),
        (750, unique(5, "b", true, true)),
        (800, start(5)),
        (900, unique(6, "c", true, false)),
        (1_000, Event::RunnerLost { runner: RunnerId::new("r") }),
        (1_100, start(6)),
    ];
    let (members, sealed_at) = (vec![member("1"), member("2")], Some(Millis(0)));
    let group = Group { results: members.clone(), members, sealed_at, ..Group::default() };
    History {
        events: events.map(|(at, event)| (Millis(at), event)).into(),
        tasks: (1..).map(TaskId).zip(tasks).collect(),
        groups: [("g".into(), group)].into(),
        ..History::default()
    }
}

fn task(history: &mut History, id: u64) -> &mut Task {
    history.tasks.entry(TaskId(id)).or_default()
}

fn group(history: &mut History) -> &mut Group {
    history.groups.get_mut("g").unwrap()
}

#[track_caller]
fn rejects(text: &str, corrupt: impl FnOnce(&mut History)) {
    let mut history = valid();
    corrupt(&mut history);
    let violations = check(&history).violations;
    assert!(violations.iter().any(|it| it.contains(text)), "{text}: {violations:#?}");
}

#[test]
fn a_valid_history_passes() {
    assert_eq!(check(&valid()).violations, [""; 0]);
}

#[test]
fn exceeded_limits_and_leaks_are_rejected() {
    rejects("key limit", |it| it.events[0].1 = limits(1, 10, 10));
    rejects("key limit", |it| _ = it.events.remove(5));
    rejects("the rate", |it| it.events[0].1 = limits(2, 4, 10));
    rejects("the key rate", |it| it.events[0].1 = limits(2, 10, 4));
    rejects("memory", |it| (1..=2).for_each(|id| task(it, id).code = LARGE.into()));
    rejects("never ended", |it| task(it, 6).ended = None);
    rejects("leaked", |it| it.leftovers.push("a row".into()));
}

#[test]
fn duplicates_and_lost_updates_are_rejected() {
    rejects("duplicates", |it| it.events[11].1 = unique(6, "c", false, false));
    rejects("duplicates", |it| _ = it.events.remove(10));
    rejects("beside its duplicate", |it| _ = it.events.remove(12));
    rejects("missed the update", |it| it.events[11].1 = unique(5, "c", true, true));
    rejects("lost the update", |it| task(it, 5).payload = update("a"));
    rejects("lost the update", |it| _ = it.events.pop());
    rejects("no unfinished", |it| it.events.push((Millis(1_100), unique(5, "d", false, true))));
}

#[test]
fn wrong_retries_are_rejected() {
    rejects("backoff", |it| task(it, 3).delay = Millis(99));
    rejects("backoff", |it| it.events[6].0 = Millis(349));
    rejects("backoff", |it| task(it, 1).hint = Some(RetryHint::After(Millis(100))));
    rejects("wrong retries", |it| task(it, 1).hint = Some(RetryHint::Never));
    rejects("wrong retries", |it| task(it, 1).again = None);
}

#[test]
fn wrong_expiry_is_rejected() {
    rejects("assigned after its expiry", |it| task(it, 2).payload["expires"] = json!(100));
    rejects("waited beyond its expiry", |it| task(it, 4).payload["expires"] = json!(99));
    rejects("expired wrongly", |it| task(it, 3).has_expired = true);
}

#[test]
fn wrong_callbacks_and_members_are_rejected() {
    rejects("2 callbacks", |it| *task(it, 7) = task(it, 4).clone());
    rejects("0 callbacks", |it| _ = it.tasks.remove(&TaskId(4)));
    rejects("instead of 0", |it| group(it).is_cancelled = true);
    rejects("instead of 0", |it| group(it).sealed_at = None);
    rejects("instead of 0", |it| {
        group(it).callback_on_success = true;
        task(it, 2).ended = Some((Millis(300), End::Cancelled));
    });
    rejects("was created at", |it| task(it, 4).created_at = Millis(300));
    rejects("should count 0 failed", |it| task(it, 4).payload["failed"] = json!(1));
    rejects("reads the results", |it| group(it).results.reverse());
    rejects("has the members", |it| *task(it, 7) = task(it, 2).clone());
}

/// Adds `h`, a retry of `g` that reuses both members and has the callback 7.
fn retry(history: &mut History) -> &mut Retry {
    let mut callback = task(history, 4).clone();
    callback.payload["group"] = "h".into();
    *task(history, 7) = callback;
    let before = vec![TaskId(3), TaskId(2)];
    let after = before.iter().map(|id| (*id, history.tasks[id].payload.clone())).collect();
    let retry = Retry { source: "g".into(), callback_on_success: false, before, after };
    history.retried_groups.insert("g".into());
    history.retries.entry("h".into()).or_insert(retry)
}

#[test]
fn wrong_retries_of_groups_are_rejected() {
    let mut history = valid();
    retry(&mut history);
    assert_eq!(check(&history).violations, [""; 0]);
    rejects("has 0 retries", |it| _ = it.retried_groups.insert("g".into()));
    rejects("has 2 retries", |it| {
        let second = retry(it).clone();
        it.retries.insert("i".into(), second);
    });
    rejects("other members", |it| _ = retry(it).after.pop());
    rejects("in place of", |it| retry(it).after.reverse());
    rejects("in place of", |it| retry(it).after[0].0 = TaskId(1));
    rejects("misreports", |it| retry(it).after[0].1 = Value::Null);
    rejects("retry h has 0 callbacks", |it| {
        retry(it);
        it.tasks.remove(&TaskId(7));
    });
    rejects("is early", |it| {
        retry(it);
        task(it, 7).created_at = Millis(400);
    });
}
