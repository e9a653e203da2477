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
