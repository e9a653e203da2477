//! Unique tasks under random commands, and their words: `a&VALUE`, or `a&&VALUE[:MAX]` to replace.

use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::work::{End, NewTask, TaskState, Unique};
use bessemer_model::{Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::words::{cut, long, millis};
use crate::world::World;

pub fn with_value(mut task: NewTask, word: &str) -> NewTask {
    let (value, max) = cut(word.trim_start_matches('&'), ':');
    let (value, replace) = (long(value).into(), word.starts_with('&'));
    task.options.unique = Some(Unique { value, replace, delay_max: max.map(millis) });
    task
}

pub fn outcome(world: &mut World, ids: &[TaskId], existed: &[bool]) -> String {
    let word = |(id, old): (&TaskId, &bool)| {
        world.name_of('t', id.0) + if *old { " (existed)" } else { "" }
    };
    ids.iter().zip(existed).map(word).collect::<Vec<_>>().join(" ")
}

/// Newest first.
fn tasks(world: &World, wanted: &dyn Fn(&TaskView) -> bool) -> Vec<TaskView> {
    let (view, all) = (world.engine.kv(), Page::first(usize::MAX));
    read_work::list_tasks(view, &world.project, wanted, &all, usize::MAX).unwrap().0
}

fn unfinished(world: &World) -> Vec<TaskView> {
    tasks(world, &|task| task.ended_at.is_none())
}

/// Assigns each unfinished task if it can be, or ends its attempt with `end`.
fn advance(world: &mut World, end: &str) {
    for task in unfinished(world) {
        let name = world.name_of('t', task.id.0);
        match task.state {
            TaskState::Assigned => {
                world.say(&format!("report {name}.{}@a/1 {end}", task.attempts.len()))
            }
            _ => world.say(&format!("place {name}@a/1")),
        };
    }
}

#[test]
fn the_last_update_runs_last_and_runs_never_overlap() {
    for seed in 0..crate::rounds(40, 2_000) {
        let (mut world, mut chance, mut last) = (World::new(), Chance(seed), 0);
        say_all(&mut world, "code job retries=100/1s backoff=4s | join a 4 | submit job v0&u");
        for round in 1..60 {
            match chance.below(6) {
                0 | 1 => {
                    let options = chance.pick(&["", "", "+2s", "!high"]);
                    say_all(&mut world, &format!("submit job v{round}{options}&&u:5s"));
                    last = round;
                }
                2 => pass(&mut world, Millis(chance.below(3_000))),
                _ => advance(&mut world, chance.pick(&["complete", "error", "lost"])),
            }
            match &unfinished(&world)[..] {
                [] => assert!(!world.rows().contains('='), "seed {seed}"),
                [only] => assert_eq!(only.after, None, "seed {seed}"),
                [next, first] => {
                    assert_eq!(
                        (next.after, next.attempts.len()),
                        (Some(first.id), 0),
                        "seed {seed}"
                    );
                }
                more => panic!("seed {seed}: {more:?}"),
            }
        }
        for _ in 0..4 {
            pass(&mut world, Millis(5_000));
            advance(&mut world, "complete");
        }
        let newest = tasks(&world, &|_| true).remove(0);
        assert_eq!(newest.state, TaskState::Ended(End::Complete), "seed {seed}");
        let payload = world.engine.kv().get(Table::Body, &newest.id.0.to_be_bytes()).unwrap();
        assert_eq!(payload, Some(format!("v{last}").into()), "seed {seed}");
        assert!(!world.rows().contains('='), "seed {seed}");
    }
}

#[test]
fn replacements_and_retries_move_between_keys_and_leave_no_row() {
    for seed in 0..crate::rounds(20, 1_000) {
        let (mut world, mut chance) = (World::new(), Chance(seed));
        say_all(&mut world, "code job retries=2/1s | limits c1 per-key=1 key-rate=1/s | join a 4");
        let settle = |world: &mut World| {
            for _ in 0..16 {
                pass(world, Millis(5_000));
                advance(world, "complete");
            }
            pass(world, Millis::from_secs(400 * 86_400));
            // The statistics grow with the time that has passed.
            let rows = world.rows();
            rows.split(", ").filter(|kind| !kind.starts_with("b ")).collect::<Vec<_>>().join(", ")
        };
        say_all(&mut world, "submit job a");
        let idle = settle(&mut world);
        for _ in 0..60 {
            match chance.below(7) {
                0..=2 => {
                    let (delay, key) = (chance.pick(&["", "+2s"]), chance.pick(&["", "@x", "@y"]));
                    let value = chance.pick(&["&u", "&&u", "&&v"]);
                    let answer = world.say(&format!("submit job a{delay}{key}{value}"));
                    let id = world.number_of(answer.split(' ').next().unwrap());
                    let task = tasks(&world, &|task| task.id.0 == id).remove(0);
                    if value.starts_with("&&") {
                        assert_eq!(&*task.key, key.trim_start_matches('@'), "seed {seed}");
                    }
                }
                3 => pass(&mut world, Millis(chance.below(2_000))),
                4 => {
                    if let Some(task) = tasks(&world, &|_| true).get(chance.below(4) as usize) {
                        let name = world.name_of('t', task.id.0);
                        world.say(&format!("{} {name}", chance.pick(&["again", "cancel"])));
                    }
                }
                _ => advance(&mut world, chance.pick(&["complete", "error", "lost"])),
            }
            world.assert_invariants(&format!("seed {seed}"));
            let keys = world.say("keys c1");
            for key in ["x", "y"] {
                let [waiting, running] = [TaskState::Waiting, TaskState::Assigned]
                    .map(|state| tasks(&world, &|it| &*it.key == key && it.state == state).len());
                let is_listed =
                    keys.contains(&format!("{key} {waiting} waiting {running} running"));
                assert!(
                    running <= 1 && is_listed == (waiting + running > 0),
                    "seed {seed}: {keys}"
                );
            }
        }
        // The rotation of keys stays with the project.
        assert_eq!(settle(&mut world), format!("! 1, {idle}"), "seed {seed}");
    }
}
