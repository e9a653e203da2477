//! The index by which the next task is found: its cost, the turns of keys, and the upgrade to it.

use std::collections::BTreeSet;

use bessemer_engine::read_waiting::{self, IsBlocked, Startable};
use bessemer_engine::{Fault, PartResult};
use bessemer_model::work::Assignment;
use bessemer_model::{CodeId, Effect, PoolName};
use bessemer_seam::kv::KvRead;

use crate::leftovers::say_all;
use crate::security::request;
use crate::world::World;

/// The waiting tasks of the first `codes_max` code packages that may start one.
pub fn startable(
    view: &dyn KvRead,
    codes_max: usize,
    tasks_max: usize,
    pools: &BTreeSet<PoolName>,
    is_blocked: IsBlocked<'_>,
) -> Result<Vec<Startable>, Fault> {
    let ids = read_waiting::startable_codes(view, CodeId(0), codes_max)?;
    read_waiting::startable(view, &ids, tasks_max, pools, is_blocked)
}

/// A world whose runners complete their tasks one by one, the latest first.
struct Cluster {
    world: World,
    running: Vec<Assignment>,
    /// The names of all tasks that have started.
    started: Vec<String>,
    placer_wakeups: usize,
}

impl Cluster {
    fn new(setup: &str) -> Cluster {
        let mut world = World::empty();
        say_all(&mut world, setup);
        Cluster { world, running: Vec::new(), started: Vec::new(), placer_wakeups: 0 }
    }

    /// Applies commands that are separated by `|` as one entry.
    fn entry(&mut self, lines: &str) {
        let requests = Vec::from_iter(lines.split('|').map(|it| request(&mut self.world, it)));
        let told = self.world.entry(None, &requests);
        let PartResult::Fresh(results) = &told.parts[0].result else { panic!("{lines}") };
        for result in results {
            self.world.outcome(result.as_ref().unwrap());
        }
        self.placer_wakeups += usize::from(told.effects.contains(&Effect::TasksWaiting));
        for (one, _) in told.refilled {
            self.started.push(self.world.name_of('t', one.task.0));
            self.running.push(one);
        }
    }

    /// Applies `lines` for each number below `count`, which replaces `#`.
    fn each(&mut self, count: usize, lines: &str) {
        let all = Vec::from_iter((0..count).map(|n| lines.replace('#', &n.to_string())));
        all.chunks(100).for_each(|chunk| self.entry(&chunk.join("|")));
    }

    fn complete(&mut self, count: usize) {
        for _ in 0..count {
            let Assignment { task, runner, .. } = self.running.pop().expect("a task runs");
            let task = self.world.name_of('t', task.0);
            self.entry(&format!("report {task}.1@{runner}/1 complete"));
        }
    }

    /// The reads, writes and scanned rows of `run`, which must do without the placer.
    fn cost(&mut self, run: impl FnOnce(&mut Cluster)) -> u64 {
        let total =
            |it: &Cluster| it.world.engine.row_counts().reads + it.world.engine.rows_touched();
        let (before, wakeups) = (total(self), self.placer_wakeups);
        run(self);
        assert_eq!(self.placer_wakeups, wakeups, "the placer was woken");
        total(self) - before
    }
}

fn functions(count: usize) -> String {
    Vec::from_iter((0..count).map(|n| format!("g{n}"))).join(",")
}

/// The cost of ten tasks of `f`, beside `count` functions whose tasks cannot start for this reason.
fn cost_beside(reason: &str, count: usize) -> u64 {
    let mut cluster = Cluster::new("init | project | refill");
    let all = functions(count.max(1));
    let is_deployed = ["image", "memory", "share", "restricted"].contains(&reason);
    let (setup, code, task) = match reason {
        "no worker" => ("tick".into(), "workers", "x"),
        "other pool" => ("tick".into(), "workers", "x/other"),
        "own pools" => ("tick".into(), "workers", "x/pool#"),
        "other project" => {
            (format!("in other | project | worker idle 1 {all} other"), "workers", "x")
        }
        "no vacancy" => {
            (format!("code g0 workers | worker busy 1 {all} | submit g0 x"), "workers", "x")
        }
        "paused key" => ("tick".into(), "workers", "x@k"),
        "image" => ("tick".into(), "image=app", "x"),
        "memory" => ("tick".into(), "memory=4096", "x"),
        "share" => {
            ("in other | project | share 1 | code h | host a 1 | submit h x".into(), "", "x")
        }
        "restricted" => ("in other | project".into(), "", "x"),
        _ => unreachable!("{reason}"),
    };
    say_all(&mut cluster.world, &setup);
    cluster.each(count, &format!("code g# {code} | submit g# {task}"));
    if reason == "paused key" {
        (1..=count).for_each(|number| cluster.entry(&format!("set-key c{number} k pause")));
    }
    say_all(&mut cluster.world, "in p");
    if reason == "restricted" {
        say_all(&mut cluster.world, "pool default only:p");
    }
    let has =
        if ["other pool", "own pools", "paused key"].contains(&reason) { all } else { "e".into() };
    let worker = format!("code f workers | worker w 3 f,{has}");
    say_all(&mut cluster.world, if is_deployed { "code f | host b 3" } else { &worker });
    let cost = cluster.cost(|cluster| {
        for _ in 0..5 {
            cluster.entry("submit f x x");
            cluster.complete(2);
        }
    });
    cluster.world.assert_invariants(reason);
    cost
}

#[test]
fn tasks_that_cannot_start_cost_other_tasks_nothing() {
    let on_workers =
        ["no worker", "other pool", "own pools", "other project", "no vacancy", "paused key"];
    for reason in on_workers.into_iter().chain(["image", "memory", "share", "restricted"]) {
        let [none, few, many] = [0, 20, 200].map(|count| cost_beside(reason, count));
        println!("{reason}: {none}, {few}, {many}");
        assert!(few == many && many <= none + none / 4, "{reason}: {none}, {few}, {many}");
    }
}

#[test]
fn a_line_that_was_passed_over_starts_when_a_runner_can_take_it() {
    let mut cluster = Cluster::new("init | project | refill | worker w 1 f | host a 2");
    cluster.entry("code g workers | code h image=app | code i image=app");
    cluster.entry("submit g x | submit h x | submit i x");
    for (lines, started) in
        [("worker v 1 f,g", 1), ("code i | move-waiting c3", 2), ("engine a 2", 3)]
    {
        cluster.entry(lines);
        assert_eq!(cluster.started.len(), started, "{lines}");
        cluster.world.assert_invariants(lines);
    }
}

#[test]
fn a_backlog_costs_about_the_same_over_any_number_of_functions() {
    let [old, costs @ ..] =
        [(5, 1), (6, 1), (6, 30), (6, 100), (6, 1_000)].map(|(version, count)| {
            let mut cluster = Cluster::new(&format!("init {version} | project | refill"));
            cluster.each(count, "code g# workers");
            (0..2_000 / count.max(10)).for_each(|_| cluster.each(count, "submit g# x"));
            cluster.entry(&format!("worker w 2 {}", functions(count)));
            let cost = cluster.cost(|cluster| cluster.complete(150));
            assert_eq!(cluster.started, Vec::from_iter((1..=152).map(|n| format!("t{n}"))));
            cluster.world.assert_invariants("with a backlog");
            cost
        });
    println!("{costs:?}, and {old} for one function at version 5");
    assert!(costs.iter().all(|cost| *cost < costs[0] * 3 / 2), "{costs:?}");
}

/// The starts on one slot, which is free after `submits`.
fn order(submits: &str, count: usize) -> String {
    let mut cluster = Cluster::new("init | project | code f | code g | code h | refill");
    cluster.entry(submits);
    cluster.entry("join a 1");
    cluster.complete(count - 1);
    cluster.world.assert_invariants(submits);
    cluster.started.join(" ")
}

#[test]
fn keys_take_turns_across_functions() {
    assert_eq!(order("submit f x@a*200 | submit g x@b", 3), "t1 t201 t2");
    let spread = "submit f x@a*3 | submit g x@a*3 | submit h x@a*3 x@b*3";
    assert_eq!(
        order(spread, 7),
        "t1 t10 t4 t11 t7 t12 t2",
        "a key has one turn, not one per function"
    );
    assert_eq!(order("submit f x*9 | submit g x@b", 3), "t1 t10 t2");
    assert_eq!(order("submit f x@a*9 | submit g x", 3), "t10 t1 t2");
    let older = "submit f x*3 | submit g x@a x@b x@c x@d";
    assert_eq!(order(older, 6), "t1 t4 t2 t5 t3 t6", "many keys do not starve older tasks");
    assert_eq!(order("submit f x!high@a*2 | submit g x@b", 3), "t1 t2 t3");
}

#[test]
fn tasks_without_a_key_do_not_starve_a_key_that_also_waits_for_other_runners() {
    let elsewhere = "code v workers | code w workers | submit v x@a | submit w x@a";
    for function in ["f", "g"] {
        let submits = format!("{elsewhere} | submit {function} x*9 | submit f x@a*2");
        assert_eq!(order(&submits, 5), "t3 t12 t4 t13 t5", "{function}");
    }
}

#[test]
fn a_promoted_backlog_does_not_take_the_turn_of_another_key() {
    let mut cluster = Cluster::new("init | project | code f | code g | refill | submit f x@a*9");
    cluster.entry("at 700s join a 1");
    cluster.entry("submit g x@b");
    cluster.complete(2);
    assert_eq!(cluster.started, ["t1", "t2", "t10"]);
}

#[test]
fn a_function_with_tasks_in_very_many_pools_keeps_its_order() {
    let mut cluster = Cluster::new("init | project | code f | code g | refill");
    cluster.each(70, "submit f x/p#");
    cluster.entry("submit g x/p3 | submit f x/p3");
    cluster.entry("join a 1 p3 p69");
    cluster.complete(3);
    assert_eq!(cluster.started, ["t4", "t70", "t71", "t72"]);
    cluster.world.assert_invariants("with many pools");
}

#[test]
fn the_upgrade_indexes_waiting_tasks_in_bounded_steps() {
    let mut cluster = Cluster::new("init 5 | project | refill | code wide workers");
    cluster.each(70, "submit wide x/p#");
    cluster.each(300, "code g# workers | submit g# x x@a");
    let mut steps = 0;
    while steps == 0 || cluster.world.engine.kv().dump().iter().any(|(_, key, _)| key == b"!u") {
        let before = cluster.world.engine.rows_touched();
        cluster.entry(if steps == 0 { "upgrade 6" } else { "submit g299 x@b" });
        let rows = cluster.world.engine.rows_touched() - before;
        assert!(rows < 1_500, "step {steps} touched {rows} rows");
        cluster.world.assert_invariants("during the upgrade");
        steps += 1;
    }
    assert_eq!(steps, 4);
    cluster.entry(&format!("worker w 1 wide,{} default p69", functions(300)));
    cluster.cost(|cluster| cluster.complete(604));
    assert_eq!((cluster.started.len(), cluster.running.len()), (604, 0));
    cluster.world.assert_invariants("after the upgrade");
}
