//! Push queues at random, and at sizes that transcripts cannot show.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::{Engine, read, read_push};
use bessemer_model::limits::{
    PUSH_FAILURES_TO_THROTTLE, PUSH_STATUSES_KEPT, SUBSCRIBERS_MAX, SWEEP_ROWS_MAX,
    THROTTLED_CONCURRENCY,
};
use bessemer_model::{GroupId, LogIndex, Millis, Outcome, QueueName};
use bessemer_seam::kv::Kv;
use bessemer_seam::kv_memory::MemoryKv;

use crate::operations::Chance;
use crate::security::request;
use crate::world::{BOOT, ME, World};

/// A lease that has had no final answer. It may have lapsed.
#[derive(Clone)]
struct Held {
    /// `m1:r1`.
    name: String,
    subscriber: String,
    body: u64,
}

/// Bodies are consecutive numbers, and a body's ordering key follows from it.
struct Run {
    world: World,
    chance: Chance,
    posted: u64,
    held: Vec<Held>,
    /// Deliveries that the engine took as successful, in order.
    delivered: Vec<(String, u64)>,
}

fn key(body: u64) -> Option<u64> {
    Some(body % 5).filter(|key| *key < 3)
}

impl Run {
    fn new(seed: u64, settings: &str) -> Run {
        let mut world = World::empty();
        world.recorded = Some(Vec::new());
        for line in ["init", "project", "put copies", "put e", &format!("put q {settings}")] {
            assert!(!world.say(line).contains("rejected"), "{line}");
        }
        Run { world, chance: Chance(seed), posted: 0, held: Vec::new(), delivered: Vec::new() }
    }

    fn post(&mut self, options: &str) {
        let key = key(self.posted).map(|key| format!("@k{key}")).unwrap_or_default();
        self.world.say(&format!("post q {}{key}{options}", self.posted));
        self.posted += 1;
    }

    fn pass(&mut self, millis: u64) {
        self.world.set_time(self.world.now().after(Millis(millis)));
        while self.world.engine.applied().log_time < self.world.now() {
            self.world.say("tick");
        }
    }

    /// Returns whether it leased anything, which `push_work` must have announced.
    fn lease(&mut self, wants: &str) -> bool {
        let pending = self.world.say("pending q");
        let request = request(&mut self.world, &format!("dispatch q {wants}"));
        let Ok(Outcome::Dispatched(dispatched)) = self.world.request(request).0 else { panic!() };
        for lease in &dispatched.leases {
            let subscriber =
                dispatched.settings.subscriber(lease.subscriber).unwrap().name.to_string();
            assert!(pending.contains(&format!("{subscriber}=")) || pending.contains("chores"));
            let message = self.world.message_name(lease.message);
            let name = format!("{message}:{}", self.world.reservation_name(lease.reservation));
            let body = String::from_utf8_lossy(&lease.body).parse().unwrap();
            self.held.push(Held { name, subscriber, body });
        }
        !dispatched.leases.is_empty()
    }

    fn subscribers(&self) -> Vec<read_push::SubscriberView> {
        let view = self.world.engine.kv().view();
        read_push::subscribers(&view, &self.world.project, &QueueName::new("q")).unwrap().unwrap()
    }

    /// Answers with `result`, which may also be `ack`.
    fn answer(&mut self, index: usize, result: &str) {
        let held = self.held[index].clone();
        let count = |run: &Run| {
            let all = run.subscribers();
            all.iter().find(|it| *it.subscriber.name == held.subscriber).map(|it| it.delivered)
        };
        let get = format!("get q {}", held.name.split(':').next().unwrap());
        let (before, was_there) = (count(self), !self.world.say(&get).contains("rejected"));
        self.world.say(&match result {
            "ack" => format!("acks q {}", held.name),
            result => format!("dispatch q {}={result}", held.name),
        });
        // A subscriber that was removed meanwhile has no count.
        let has_ended_it = was_there && self.world.say(&get).contains("rejected");
        if count(self) > before || held.subscriber == "t" && has_ended_it {
            self.delivered.push((held.subscriber, held.body));
        }
        if result != "202" {
            self.held.swap_remove(index);
        }
    }

    fn step(&mut self) {
        if self.world.engine.applied().index.0 % 25 == 24 {
            self.world.assert_invariants("push");
        }
        match self.chance.below(20) {
            0..=3 => {
                let options = self.chance.pick(&["", "", "^a=1", "+300ms"]);
                self.post(options);
            }
            4..=8 => {
                let wants = self.chance.pick(&["a b t", "a=1", "b=2 t=1", "a b bytes=1"]);
                self.lease(wants);
            }
            9..=16 if !self.held.is_empty() => {
                let index = self.chance.below(self.held.len() as u64) as usize;
                let results =
                    ["200", "200", "200", "ack", "202", "500", "429/1s", "down", "unsent"];
                let result = self.chance.pick(&results);
                // Some are answered twice.
                let again = self.chance.one_in(8).then(|| self.held[index].clone());
                self.answer(index, result);
                self.held.extend(again);
            }
            17 => {
                let line = self.chance.pick(&["put q add=t", "put q remove=t", "cold", "restart"]);
                self.world.say(line);
            }
            _ => {
                let millis = self.chance.pick(&[10, 100, 500, 2_000]);
                self.pass(millis);
            }
        }
        // It fails if the age refers to a message that has left.
        self.world.say("stats q");
        for view in self.subscribers() {
            assert!(view.in_flight <= view.subscriber.concurrency);
        }
    }

    fn redrive(&mut self) -> bool {
        let candidates = self.world.say("candidates e");
        let moves = candidates.split(", ").filter_map(|one| one.strip_suffix(" Moved"));
        let moves: Vec<&str> = moves.collect();
        !moves.is_empty()
            && self.world.say(&format!("redrive e {}", moves.join(" "))).contains("Moved")
    }

    /// Every subscriber answers 200 from now on.
    fn drain(&mut self) {
        self.world.say("put q add=t");
        for _ in 0..2_000 {
            while !self.held.is_empty() {
                self.answer(0, "200");
            }
            if !self.lease("a b t") && !self.redrive() {
                if self.world.info("q").starts_with("size 0 ") {
                    return;
                }
                self.pass(1_000);
            }
        }
        panic!("the queue does not drain: {}", self.world.say("subscribers q"));
    }

    fn received(&self, subscriber: impl Fn(&str) -> bool) -> Vec<u64> {
        self.delivered.iter().filter(|(name, _)| subscriber(name)).map(|(_, body)| *body).collect()
    }

    fn copies(&mut self) -> Vec<u64> {
        let mut bodies = Vec::new();
        loop {
            let request = request(&mut self.world, "reserve copies 100 delete");
            let Ok(Outcome::Reserved { messages }) = self.world.request(request).0 else {
                panic!()
            };
            if messages.is_empty() {
                return bodies;
            }
            let text = messages.into_iter().map(|message| String::from_utf8(message.body.unwrap()));
            bodies.extend(text.map(|text| text.unwrap().parse::<u64>().unwrap()));
        }
    }

    /// Nothing is left of the project, and a replica without caches computes the same.
    fn end(mut self) {
        self.world.say("drop-project");
        while self.world.engine.garbage_left() {
            self.world.say("sweep");
        }
        assert_eq!(self.world.rows(), "L 1, n 1");
        let mut other = Engine::open(MemoryKv::new(), GroupId(0), ME, BOOT).unwrap();
        for (index, entry) in (1..).zip(self.world.recorded.as_ref().unwrap()) {
            other.clear_caches();
            other.apply(LogIndex(index), entry).unwrap();
        }
        assert_eq!(other.applied().chain, self.world.engine.applied().chain);
    }
}

fn assert_each_once(mut bodies: Vec<u64>, posted: u64) {
    bodies.sort_unstable();
    assert_eq!(bodies, (0..posted).collect::<Vec<_>>());
}

fn assert_in_key_order(bodies: &[u64]) {
    let mut newest = BTreeMap::new();
    for (key, body) in bodies.iter().filter_map(|body| Some((key(*body)?, *body))) {
        assert!(newest.insert(key, body) < Some(body), "{body} is late in {bodies:?}");
    }
}

#[test]
fn each_message_reaches_each_subscriber_once_with_redrive_and_in_order_without() {
    for seed in 0..crate::rounds(12, 400) {
        let (is_unicast, gives_up) = (seed % 2 == 0, seed % 4 < 2);
        let subscribers = match is_unicast {
            true => "unicast subs=a:conc2,b:rate20:acks",
            false => "subs=a:conc2,b:rate20:acks,l>copies",
        };
        let retries = if gives_up { seed % 3 } else { 100 };
        let settings =
            format!("{subscribers} retries={retries} delay=400ms wait=1s errors=e retry-after");
        let mut run = Run::new(seed, &settings);
        for step in 0..500 {
            run.step();
            if step % 100 == 99 {
                run.redrive();
            }
        }
        run.drain();
        let lanes = match is_unicast {
            true => vec![run.received(|_| true)],
            false => vec![run.received(|it| it == "a"), run.received(|it| it == "b"), run.copies()],
        };
        for bodies in lanes {
            if !gives_up {
                assert_in_key_order(&bodies);
            }
            assert_each_once(bodies, run.posted);
        }
        run.end();
    }
}

#[test]
fn deleting_clearing_and_expiry_keep_the_counts_right_and_leave_no_row() {
    for seed in 0..crate::rounds(12, 400) {
        let kind = ["unicast", "multicast"][seed as usize % 2];
        let settings = format!(
            "{kind} subs=a:conc2,b:rate20:acks,l>copies retries=1 delay=400ms wait=1s errors=e retry-after life=20s"
        );
        let mut run = Run::new(seed, &settings);
        for _ in 0..400 {
            run.step();
            let message = 1 + run.chance.below(run.world.messages.len().max(1) as u64);
            let held = run.held.last().map_or("m0:r0".into(), |held| held.name.clone());
            let lease = held.replace(':', " ");
            let line = match run.chance.below(60) {
                0 => "clear q".into(),
                1 => "sweep".into(),
                2..=5 if !run.world.messages.is_empty() => format!("ack q m{message}"),
                6 => format!("tx acks q {held} {held} ; clear q ; ack q m0"),
                7 => format!("extend q {lease} for 2s"),
                8 => format!("release q {lease}"),
                9 => "put q subs=b,a:conc2".into(),
                10 => "put q subs=t".into(),
                11 => {
                    run.post("~1s");
                    continue;
                }
                12 => {
                    run.redrive();
                    continue;
                }
                _ => continue,
            };
            run.world.say(&line);
        }
        if seed % 3 == 0 {
            run.drain();
            assert!(run.subscribers().iter().all(|it| (it.waiting, it.in_flight) == (0, 0)));
            for line in ["clear e", "clear copies", "clear q"] {
                run.world.say(line);
            }
            assert!(run.world.usage().starts_with("0 bytes, 0 messages"));
        }
        run.end();
    }
}

#[test]
fn a_failing_subscriber_is_throttled_until_it_succeeds() {
    let mut run = Run::new(1, "subs=a:conc100");
    run.pass(10_000);
    run.world.say("post q 4*300");
    run.lease("a=50");
    for failures in 0..PUSH_FAILURES_TO_THROTTLE {
        assert!(!run.subscribers()[0].is_throttled, "{failures}");
        run.answer(0, "down");
    }
    run.lease("a");
    assert_eq!(run.held.len(), THROTTLED_CONCURRENCY as usize);
    for _ in 0..100 {
        while !run.held.is_empty() {
            run.answer(0, "down");
        }
        run.pass(20);
        run.lease("a");
    }
    let attempts = run.subscribers()[0].failures - u64::from(PUSH_FAILURES_TO_THROTTLE);
    assert!((30..=50).contains(&attempts), "{attempts} attempts in 2 s");
    run.pass(1_000);
    run.lease("a");
    run.answer(0, "200");
    run.pass(300);
    run.lease("a");
    assert!(run.held.len() >= 100);
}

#[test]
fn a_dead_subscribers_backlog_adds_no_work_to_a_delivery() {
    let rows_per_delivery = |backlog: usize| {
        let mut run = Run::new(1, "subs=dead,a>copies");
        for _ in 0..backlog / 500 {
            run.world.say("post q 4*500");
            while run.world.say("pending q").contains("chores") {
                run.world.say("dispatch q");
            }
        }
        assert_eq!(run.subscribers()[0].waiting, backlog as u64);
        let before = run.world.engine.rows_touched();
        run.world.say("post q 4");
        run.world.say("dispatch q");
        run.world.engine.rows_touched() - before
    };
    assert_eq!(rows_per_delivery(500), rows_per_delivery(2_000));
}

#[test]
fn only_the_newest_statuses_are_kept() {
    let mut run = Run::new(1, "subs=a>copies");
    run.world.say("post q 4");
    run.world.say(&format!("post q 4*{PUSH_STATUSES_KEPT}"));
    while run.world.say("pending q") != "nothing" {
        run.world.say("dispatch q");
    }
    assert_eq!(run.world.say("status q m1"), "rejected MessageMissing");
    assert_eq!(run.world.say("status q m2"), "a Delivered x1 200 left 77");
    run.end();
}

#[test]
fn a_queue_with_the_most_subscribers_is_dispatched_and_swept_in_bounded_steps() {
    let names: BTreeSet<String> = (0..=SUBSCRIBERS_MAX).map(|n| format!("s{n}")).collect();
    let names: Vec<String> = names.into_iter().collect();
    let mut run = Run::new(1, &format!("subs={}", names[1..].join(",")));
    assert!(run.world.say(&format!("put q add={}", names[0])).contains("at most 100 subscribers"));
    run.world.say("post q 4@k*20");
    let bounded = |run: &mut Run, line: &str| {
        let before = run.world.engine.rows_touched();
        run.world.say(line);
        assert!(run.world.engine.rows_touched() - before < 2 * SWEEP_ROWS_MAX as u64, "{line}");
    };
    while run.world.say("pending q").contains("chores") {
        bounded(&mut run, "dispatch q");
    }
    let view = run.world.engine.kv().view();
    let info = read::queue_info(&view, &run.world.project, &QueueName::new("q")).unwrap().unwrap();
    assert_eq!((info.size, info.reserved), (20, 20));
    bounded(&mut run, "delete q");
    while run.world.engine.garbage_left() {
        bounded(&mut run, "sweep");
    }
    run.end();
}

#[test]
fn a_body_that_json_cannot_hold_is_left_out_of_the_report_and_still_redriven() {
    let mut world = World::new();
    world.say("put q subs=a retries=0 errors=e");
    world.say("post q x%1048576");
    world.say("dispatch q a");
    world.say("dispatch q m1:r1=500");
    world.say("clear q");
    let report = world.say("reserve e 1");
    assert!(report.contains("source_msg_id") && !report.contains("\"body\""), "{report:.200}");
    world.say("release e m2 r2");
    assert!(world.say("redrive e m2>q").starts_with("[Moved]"));
    assert_eq!(world.say("peek q 1"), "m3 x%1048576 x0");
}

#[test]
fn large_messages_that_expire_together_are_reported_over_several_entries() {
    let mut world = World::new();
    world.say("put q subs=a errors=e life=1s");
    for _ in 0..20 {
        world.say("post q x%1000000");
    }
    assert!(world.say("at 1s tick").ends_with("7 expired in q"));
    world.say("tick");
    world.say("tick");
    assert!(world.info("q").starts_with("size 0 ") && world.info("e").starts_with("size 20 "));
}
