//! Tasks that are assigned ahead to a busy worker, and their return.

use bessemer_engine::read_work;
use bessemer_model::work::HeldTask;
use bessemer_model::{ClusterVersion, RunnerId};

use crate::leftovers::say_all;
use crate::operations::Chance;
use crate::world::World;

/// One worker, whose functions `f` and `g` have shown that they take 5 ms. Two of their tasks may
/// therefore wait for each place. Nothing is known of its function `h`.
struct Scene(World);

impl Scene {
    fn new(processes: u32, threads: u32) -> Scene {
        Scene::at(ClusterVersion::NEWEST, processes, threads)
    }

    fn at(version: ClusterVersion, processes: u32, threads: u32) -> Scene {
        let mut scene = Scene(World::empty());
        scene.say(&format!("init {version} | project"));
        scene.say("code f workers warm | code g workers warm | code h workers warm | refill");
        scene.say(&format!("clock 1s sharing {threads} worker a {processes} f,g,h"));
        for function in ["f", "g"].repeat(50) {
            scene.say(&format!("submit {function} x")).report("x", "complete 0+0+0+5");
        }
        scene
    }

    fn say(&mut self, lines: &str) -> &mut Scene {
        say_all(&mut self.0, lines);
        self
    }

    /// The worker's attempts with their payloads, in the order in which they start.
    fn attempts(&self) -> Vec<(String, HeldTask)> {
        let rows = self.0.engine.kv();
        let mut held = read_work::held(rows, &RunnerId::of_worker(1, "a")).unwrap();
        held.sort_by_key(HeldTask::key);
        let payload = |task| String::from_utf8(read_work::payload(rows, task).unwrap().unwrap());
        held.into_iter().map(|held| (payload(held.task).unwrap(), held)).collect()
    }

    fn find(&mut self, payload: &str) -> (String, HeldTask) {
        let (_, held) = self.attempts().into_iter().find(|it| it.0 == payload).expect(payload);
        (self.0.name_of('t', held.task.0), held)
    }

    fn report(&mut self, payload: &str, event: &str) -> &mut Scene {
        let (name, held) = self.find(payload);
        self.say(&format!("report {name}.{}@worker/1/a/1 {event}", held.attempt))
    }

    fn complete(&mut self, payload: &str) -> &mut Scene {
        self.report(payload, "complete 0+0+0+5")
    }

    fn give_back(&mut self, payload: &str) -> &mut Scene {
        let number = self.find(payload).1.terms.ahead.unwrap().number;
        self.report(payload, &format!("unstarted {number}"))
    }

    /// `+` marks a task that was assigned ahead.
    #[track_caller]
    fn holds(&mut self, expected: &str) -> &mut Scene {
        self.0.assert_invariants(expected);
        let word = |(payload, held): (String, HeldTask)| match held.terms.ahead {
            Some(_) => format!("+{payload:.8}"),
            None => format!("{payload:.8}"),
        };
        assert_eq!(Vec::from_iter(self.attempts().into_iter().map(word)).join(" "), expected);
        self
    }
}

#[test]
fn a_busy_worker_gets_a_few_short_tasks_ahead_in_their_order() {
    let mut scene = Scene::new(1, 1);
    scene.say("submit f a b c d e").holds("a +b +c");
    scene.say("submit g urgent!high").holds("a +b +c");
    scene.complete("a").holds("+b +c +urgent").complete("b").holds("+c +urgent +d");
}

#[test]
fn free_places_are_used_first_and_each_process_gets_its_share() {
    let mut scene = Scene::new(2, 2);
    scene.say("submit f a b c d e f g h i j k l m").holds("a b c d +e +f +g +h +i +j +k +l");
    let in_first = scene.attempts().iter().filter(|(_, held)| held.slot == Some(0)).count();
    assert_eq!(in_first, 6);
}

#[test]
fn a_worker_gets_none_ahead_once_it_has_256_tasks() {
    let mut scene = Scene::new(2, 100);
    scene.say(&format!("submit f {}", ["x"; 300].join(" ")));
    assert_eq!(scene.attempts().len(), 256);
}

#[test]
fn tasks_go_ahead_only_while_their_function_and_their_worker_have_short_runs() {
    Scene::new(1, 1).say("submit h a b c d").holds("a +b +c");
    let mut scene = Scene::new(1, 1);
    scene.say("submit f a").report("a", "complete 0+0+0+900");
    scene.say("submit g b c").holds("b").complete("b").complete("c");
    for _ in 0..50 {
        scene.say("submit g x").complete("x");
    }
    scene.say("submit g d e").holds("d +e").complete("d").complete("e");
    scene.say("submit f d e").holds("d");
}

#[test]
fn a_task_that_must_not_wait_on_a_worker_is_not_assigned_ahead_nor_overtaken() {
    for (setup, task) in [
        ("code g workers warm max=9", "b!high"),
        ("code g workers warm at-most-once", "b!high"),
        ("code g workers warm batch=2 batch-wait=0s", "b!high"),
        ("limits c2 rate=100/s", "b!high"),
        ("limits c2 per-key=9", "b!high@k"),
        ("set-key c2 k per-key=9", "b!high@k"),
        ("limit api max=9 | policy c2 limit=api", "b!high"),
        ("tick", "b!high&value"),
        ("tick", "b~1m!high"),
    ] {
        let mut scene = Scene::new(1, 1);
        scene.say(&format!("{setup} | submit f a | submit g {task} | submit f c")).holds("a");
        scene.complete("a").holds("b +c");
    }
    Scene::new(1, 1).say("share 9 | submit f a b").holds("a");
}

#[test]
fn a_returned_task_keeps_its_place_in_line_and_has_no_attempt() {
    let mut scene = Scene::new(1, 1);
    let (name, _) = scene.say("submit f a b c d").find("b");
    scene.give_back("c").holds("a +b").give_back("b").holds("a");
    assert_eq!(scene.0.say(&format!("task {name}")), "waiting");
    // The lane takes nothing ahead until it has had a free place.
    scene.say("submit f e").holds("a").complete("a").holds("b +c +d");
    assert_eq!(scene.find("b").1.attempt, 1);
}

#[test]
fn a_repeated_return_does_not_take_back_a_later_assignment() {
    let mut scene = Scene::new(1, 1);
    scene.say("submit f a b c").give_back("b").give_back("c").complete("a").holds("b +c");
    scene.report("b", "unstarted 1").report("c", "unstarted 2").holds("b +c");
}

#[test]
fn a_cancelled_task_that_comes_back_ends() {
    let mut scene = Scene::new(1, 1);
    let (name, _) = scene.say("submit f a b").find("b");
    scene.say(&format!("cancel {name}")).give_back("b").holds("a");
    assert_eq!(scene.0.say(&format!("task {name}")), "cancelled");
}

#[test]
fn a_return_of_a_task_that_has_started_is_a_lost_attempt() {
    let mut scene = Scene::new(1, 1);
    scene.say("submit f a b").report("b", "running").give_back("b").complete("a").holds("b");
    assert_eq!(scene.find("b").1.attempt, 2);
}

#[test]
fn a_draining_or_lost_worker_gets_none_ahead() {
    let mut scene = Scene::new(1, 1);
    scene.say("submit f a | clock 2s sharing 1 worker a 0 f,g,h | submit f b").holds("a");
    let mut scene = Scene::new(1, 2);
    scene.say("submit f a b c").holds("a b +c").say("lose worker/1/a 1").holds("");
}

#[test]
fn a_worker_needs_a_grace_request_for_tasks_ahead_only_at_version_6() {
    let mut scene = Scene::at(ClusterVersion::V6, 1, 1);
    scene.say("submit f a b").holds("a +b").complete("a").complete("b");
    scene.say("sharing 1 worker a 1 f,g,h | submit f c d").holds("c");
    scene.say("upgrade 7 | submit f e").holds("c +d +e");
}

/// The worker is faulty too: it returns what it has used, and names wrong assignments.
#[test]
fn random_reports_and_changes_keep_the_state_consistent() {
    for (seed, threads) in [(1, 1), (2, 2)] {
        let (mut scene, mut chance) = (Scene::new(2, threads), Chance(seed));
        for round in 0..300 {
            let attempts = scene.attempts();
            if attempts.is_empty() || chance.one_in(4) {
                let task = chance.pick(&["f x", "g x@a", "f x@b", "g x!high", "f x x x", "h x"]);
                scene.say(&format!("submit {task}"));
                continue;
            }
            let held = &attempts[chance.below(attempts.len() as u64) as usize].1;
            let (name, number) = (scene.0.name_of('t', held.task.0), held.key().0);
            let report = format!("report {name}.{}@worker/1/a/1", held.attempt);
            scene.say(&match chance.below(20) {
                0..4 => format!("{report} unstarted {number}"),
                4 => format!("{report} unstarted {}", number + 1),
                5 => format!("{report} {}", chance.pick(&["running", "logged 0 x", "lost"])),
                6 => format!("cancel {name}"),
                7 => format!("limits c2 per-key={}", chance.pick(&["1", "9"])),
                _ => format!("{report} complete 0+0+0+1"),
            });
            scene.0.assert_invariants(&format!("seed {seed}, round {round}"));
        }
    }
}
