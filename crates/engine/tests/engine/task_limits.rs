//! Keys and rates: against a model, at their full rate, and with many keys.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::read_keys;
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::work::{Rate, TaskState};
use bessemer_model::{CodeId, Millis, PoolName};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::world::World;

fn world(limits: &str) -> World {
    let mut world = World::new();
    say_all(&mut world, &format!("code job retries=1 | limits c1 {limits} | join r 500"));
    world
}

/// The names of the tasks that the placer would assign to `count` slots.
fn offered(world: &mut World, count: usize) -> Vec<String> {
    let (view, pools) = (world.engine.kv(), BTreeSet::from([PoolName::new("default")]));
    let codes = crate::lines::startable(view, 1, count, &pools, &|_, _, _, _| Ok(false));
    let Some(code) = codes.unwrap().pop() else { return Vec::new() };
    let tasks = code.tasks.iter().take(count).take(code.room.unwrap_or(u64::MAX) as usize);
    tasks.map(|task| world.name_of('t', task.id.0)).collect()
}

fn run(world: &mut World, task: &str) {
    assert!(world.say(&format!("place {task}@r/1")).starts_with("attempt 1"), "{task}");
    say_all(world, &format!("report {task}.1@r/1 complete"));
}

fn unfinished(world: &World) -> Vec<TaskView> {
    let (view, all) = (world.engine.kv(), Page::first(usize::MAX));
    let wanted = |task: &TaskView| task.ended_at.is_none();
    read_work::list_tasks(view, &world.project, &wanted, &all, usize::MAX).unwrap().0
}

/// Rows of keys, and timers of limits.
fn key_rows(world: &World) -> usize {
    let is_one = |key: &[u8]| match key[0] {
        b'T' => (30..=32).contains(&key[9]),
        // The runner has the same letter in another table.
        tag => b"KRBN".contains(&tag) && key != b"Nr",
    };
    world.engine.kv().dump().iter().filter(|(_, key, _)| is_one(key)).count()
}

/// Checks the counts of each key, and that exactly the keys below `limit` are offered.
fn check_keys(world: &mut World, limit: u64, context: &str) {
    let (tasks, mut model) = (unfinished(world), BTreeMap::<_, (u64, u64)>::new());
    for task in &tasks {
        match task.state {
            TaskState::Delayed { .. } => {}
            TaskState::Waiting => model.entry(task.key.clone()).or_default().0 += 1,
            _ => model.entry(task.key.clone()).or_default().1 += 1,
        }
    }
    let keys = read_keys::busiest(world.engine.kv(), CodeId(world.number_of("c1")), 99).unwrap();
    let counted = keys.into_iter().map(|key| (key.key, (key.waiting, key.running)));
    assert_eq!(BTreeMap::from_iter(counted), model, "{context}");
    let (mut expected, mut taken) = (BTreeSet::new(), BTreeMap::new());
    for task in tasks.iter().rev().filter(|task| task.state == TaskState::Waiting) {
        let taken = taken.entry((&task.key, task.priority)).or_insert(model[&task.key].1);
        expected.extend((*taken < limit).then(|| world.name_of('t', task.id.0)));
        *taken += 1;
    }
    assert_eq!(BTreeSet::from_iter(offered(world, 999)), expected, "{context}");
}

#[test]
fn permits_and_turns_match_a_model() {
    for seed in 0..crate::rounds(8, 300) {
        let (mut world, mut chance, mut limit) = (world("per-key=2"), Chance(seed), 2);
        for round in 0..250 {
            let (tasks, context) = (unfinished(&world), format!("seed {seed}, round {round}"));
            if round % 10 == 9 {
                world.assert_invariants(&context);
            }
            let task = tasks.get(chance.below(tasks.len() as u64 + 1) as usize);
            match (chance.below(12), task.map(|task| (world.name_of('t', task.id.0), task))) {
                (0..=1, _) | (_, None) => {
                    let option = ["", "", "!high", "+50ms"][chance.below(4) as usize];
                    say_all(&mut world, &format!("submit job x{option}@k{}*2", chance.below(5)));
                }
                (2, _) => {
                    limit = 1 + chance.below(4);
                    say_all(&mut world, &format!("limits c1 per-key={limit}"));
                }
                (3, Some((name, _))) => say_all(&mut world, &format!("cancel {name}")),
                (_, Some((name, task))) if task.state == TaskState::Assigned => {
                    let end = ["complete", "error", "lost"][chance.below(3) as usize];
                    let attempt = task.attempts.len();
                    say_all(&mut world, &format!("report {name}.{attempt}@r/1 {end}"));
                }
                (_, Some((name, task))) => {
                    let held = tasks.iter().filter(|it| it.state == TaskState::Assigned);
                    let held = held.filter(|it| it.key == task.key).count() as u64;
                    let starts = world.say(&format!("place {name}@r/1")).starts_with("attempt");
                    let may_start = task.state == TaskState::Waiting && held < limit;
                    assert_eq!(starts, may_start, "{context}");
                }
            }
            pass(&mut world, Millis(10));
            check_keys(&mut world, limit, &context);
        }
        say_all(&mut world, "drop-project");
        pass(&mut world, Millis(10));
        assert_eq!(key_rows(&world), 0, "seed {seed}");
    }
}

#[test]
fn a_backlog_reaches_the_rate_despite_latency_and_never_exceeds_it() {
    const LATENCY: Millis = Millis(12);
    for text in ["5/m", "3/7s", "10/s", "19/s", "20/s", "100/s", "700/s"] {
        for limit in ["rate", "key-rate"] {
            let (mut world, mut starts) = (world(&format!("{limit}={text}")), Vec::new());
            say_all(&mut world, "submit job x@a*200");
            while starts.len() < 200 {
                let tasks = offered(&mut world, 100);
                if tasks.is_empty() {
                    world.set_time(world.engine.next_due().unwrap());
                    assert!(world.say("tick").contains("tasks waiting"), "{limit}={text}");
                }
                world.set_time(world.now().after(LATENCY));
                tasks.iter().for_each(|task| run(&mut world, task));
                starts.extend(tasks.iter().map(|_| world.now().0));
            }
            let Rate { count, period: Millis(period), burst } = text.parse().unwrap();
            let (count, burst) = (u64::from(count), u64::from(burst));
            let capacity = burst * period + if burst == 1 { period / 2 } else { 0 };
            for (first, from) in starts.iter().enumerate() {
                for (started, to) in (1..).zip(&starts[first..]) {
                    assert!(started * period <= capacity + (to - from) * count, "{limit}={text}");
                }
            }
            let ideal = (200 - burst) * period / count;
            assert!(starts[199] <= ideal + 4 * LATENCY.0, "{limit}={text}: {starts:?}");
        }
    }
}

#[test]
fn many_keys_follow_a_change_in_bounded_steps_and_leave_no_row() {
    for end in ["limits c1 key-rate=none", "drop-code c1", "drop-project", "at 2d tick"] {
        let mut world = world("key-rate=1/d");
        for key in 1..=250 {
            say_all(&mut world, &format!("submit job x@k{key}"));
            run(&mut world, &format!("t{key}"));
        }
        assert_eq!(key_rows(&world), 2 * 250, "each has a row and its expiry");
        say_all(&mut world, end);
        pass(&mut world, Millis(1_000));
        assert!(end.contains("tick") || key_rows(&world) == 2 * (250 - 100) + 1, "{end}");
        (0..2).for_each(|_| pass(&mut world, Millis(10)));
        assert_eq!(key_rows(&world), 0, "{end}");
    }
}

#[test]
fn the_busiest_keys_are_found_among_more_than_are_examined() {
    let mut world = world("");
    for batch in 0..3 {
        let tasks: Vec<String> = (0..500).map(|key| format!("x@k{batch}-{key}")).collect();
        say_all(&mut world, &format!("submit job {}", tasks.join(" ")));
    }
    say_all(&mut world, "submit job x@y*5 x@z*6");
    assert!(world.say("keys c1").starts_with("z 6 waiting 0 running, y 5 waiting 0 running, k"));
}

#[test]
fn a_key_with_too_many_pools_gets_to_the_others_later() {
    let mut world = world("");
    (0..17).for_each(|pool| say_all(&mut world, &format!("submit job x/p{pool}@a")));
    say_all(&mut world, "submit job x@a x@b | cancel t1");
    assert_eq!(offered(&mut world, 9), ["t19"]);
    say_all(&mut world, "cancel t2");
    assert_eq!(offered(&mut world, 9), ["t19", "t18"]);
    (3..=19).for_each(|task| say_all(&mut world, &format!("cancel t{task}")));
    assert_eq!(key_rows(&world), 0);
}

#[test]
fn a_revision_that_no_runner_takes_hides_no_task_of_any_key() {
    let mut world = world("per-key=1");
    say_all(&mut world, "submit job x@a x@b*3 | code job | submit job x@b");
    let (view, pools) = (world.engine.kv(), BTreeSet::from([PoolName::new("default")]));
    let codes = crate::lines::startable(view, 1, 1, &pools, &|_, _, _, _| Ok(true));
    let ids: Vec<u64> = codes.unwrap()[0].tasks.iter().map(|task| task.id.0).collect();
    assert_eq!(ids, [world.number_of("t5")]);
}
