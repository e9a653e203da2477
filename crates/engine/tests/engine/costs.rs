//! Costs and several shared limits at size, and their transcript words. `transcripts/costs.txt` has
//! the rules.
//!
//! ```text
//! submit f x$1800              a cost
//! submit f x$7,tokens:1800     and one for the shared limit `tokens`
//! ```

use std::collections::BTreeMap;

use bessemer_engine::read_work::TaskView;
use bessemer_model::Millis;
use bessemer_model::work::{NewTask, TaskState};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::policy_words::tasks;
use crate::words::number;
use crate::world::World;

pub fn with_cost(mut task: NewTask, amounts: &str) -> NewTask {
    let cost = &mut task.options.cost;
    for amount in amounts.split(',') {
        match amount.split_once(':') {
            Some((limit, amount)) => cost.of_limits.push((limit.into(), number(amount) as u32)),
            None => cost.amount = Some(number(amount) as u32),
        }
    }
    cost.of_limits.sort();
    task
}

/// The function `ab` has both limits, and `a` and `b` each have the limit of that name.
fn world(a: &str, b: &str) -> World {
    let mut world = World::empty();
    say_all(
        &mut world,
        &format!(
            "init 6 | project | refill | limit a {a} | limit b {b} | code a | code b | code ab
             policy c1 limit=a | policy c2 limit=b | policy c3 limit=a,b | join r 99"
        ),
    );
    world
}

fn running(world: &World) -> Vec<TaskView> {
    tasks(world, |task| task.state == TaskState::Assigned)
}

fn end(world: &mut World, task: &TaskView, how: &str) {
    let name = world.name_of('t', task.id.0);
    say_all(world, &format!("report {name}.{}@r/1 {how}", task.attempts.len()));
}

/// Lets `steps` of 250 ms pass, in which each task runs for `run_ms`. Returns how many tasks of `a`,
/// `ab` and `b` have ended.
fn ends(world: &mut World, steps: u64, run_ms: u64) -> [usize; 3] {
    let (mut counts, start) = (BTreeMap::new(), world.now().0);
    for now in (1..=steps).map(|step| start + step * 250) {
        say_all(world, &format!("at {now}ms join r 99"));
        for task in running(world) {
            if task.attempts[0].assigned_at.0 + run_ms <= now {
                *counts.entry(task.code_name.to_string()).or_default() += 1;
                end(world, &task, "complete");
            }
        }
        world.assert_invariants(&format!("at {now} ms"));
    }
    ["a", "ab", "b"].map(|name| counts.get(name).copied().unwrap_or(0))
}

/// Without claims, `ab` starts no task: `a` opens at each full second, and `b` half a second later.
#[test]
fn a_function_gets_its_turns_at_limits_that_are_never_open_together() {
    for (limit, run_ms) in [("rate=1/s", 0), ("max=1", 1_000)] {
        let mut world = world(limit, limit);
        say_all(&mut world, "submit a x*30 | at 500ms submit b x*30 | submit ab x*30");
        let counts = ends(&mut world, 80, run_ms);
        assert!(counts.iter().all(|count| *count >= 5), "{limit}: {counts:?}");
    }
}

#[test]
fn a_function_that_waits_for_a_slow_limit_does_not_idle_its_fast_one() {
    let mut world = world("rate=4/s", "rate=1/5s");
    say_all(&mut world, "submit b x*9 | submit a x*99 | submit ab x*9");
    let [a, ab, b] = ends(&mut world, 84, 0);
    assert!(a + ab >= 82 && ab >= 1 && b >= 2, "{:?}", [a, ab, b]);
}

#[test]
fn a_function_that_no_runner_serves_soon_stops_claiming() {
    let mut world = world("max=1", "max=1");
    say_all(&mut world, "submit a x*60 | at 500ms submit b x*60 | submit ab x/absent");
    let [a, _, b] = ends(&mut world, 240, 1_000);
    assert!(a >= 48 && b >= 48, "{a} and {b} of 60");
}

#[test]
fn random_starts_keep_to_both_limits_and_leave_no_row() {
    for seed in 0..crate::rounds(4, 200) {
        let (mut world, mut chance) = (world("max=3 per-key=2", "max=2 rate=90/s"), Chance(seed));
        for round in 1..=80 {
            let (function, key) = (chance.pick(&["a", "b", "ab"]), chance.pick(&["", "@k", "@l"]));
            say_all(&mut world, &format!("at {}ms join r 99", round * 100));
            let before = running(&world);
            match chance.below(5) {
                0 | 1 => {
                    let cost = 1 + chance.below(40);
                    say_all(&mut world, &format!("submit {function} x{key}${cost}"));
                }
                _ if before.is_empty() => {}
                _ => {
                    let task = &before[chance.below(before.len() as u64) as usize];
                    end(&mut world, task, chance.pick(&["complete", "error", "lost"]));
                }
            }
            let (after, context) = (running(&world), format!("seed {seed}, round {round}"));
            let under = |limit: char| {
                after.iter().filter(move |task| task.code_name.as_str().contains(limit))
            };
            assert!(under('a').count() <= 3 && under('b').count() <= 2, "{context}");
            assert!(under('a').filter(|task| &*task.key == "k").count() <= 2, "{context}");
            world.assert_invariants(&context);
        }
        say_all(&mut world, "drop-project | lose r 1");
        pass(&mut world, Millis::from_secs(100 * 86_400));
        assert!(!world.rows().contains(['(', ')', '<', 'K', 'T']), "{}", world.rows());
    }
}
