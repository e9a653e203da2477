//! Moves of waiting tasks: their cost, the limit of revisions, and random commands.
//!
//! ```text
//! code job [latest] [move-waiting]   move-waiting c1
//! revisions c1       of its tasks, oldest first, and how many wait on older revisions
//! ```

use bessemer_engine::read_backlog::waiting_older;
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::limits::{REVISIONS_KEPT, REVISIONS_MAX};
use bessemer_model::work::TaskState;
use bessemer_model::{CodeId, Millis};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::world::World;

/// Newest first.
fn tasks(world: &World) -> Vec<TaskView> {
    let all = Page::first(usize::MAX);
    read_work::list_tasks(world.engine.kv(), &world.project, &|_| true, &all, usize::MAX).unwrap().0
}

pub fn look(world: &World, words: &[&str]) -> Option<String> {
    if let ["timeout-of", task] = words {
        let task = tasks(world).into_iter().find(|it| it.id.0 == world.number_of(task));
        return Some(task.unwrap().timeout.to_string());
    }
    let ["revisions", code] = words else { return None };
    let code = CodeId(world.number_of(code));
    let own = tasks(world).into_iter().rev().filter(|task| task.code == code);
    let numbers = Vec::from_iter(own.map(|task| task.revision.to_string()));
    let older = waiting_older(world.engine.kv(), code).unwrap();
    Some(format!("{}, {older} older", numbers.join(" ")))
}

#[test]
fn a_move_writes_no_task() {
    let mut world = World::new();
    say_all(&mut world, "code job | submit job a*100 b+1d c@k | code job");
    let before = world.engine.kv().dump();
    assert_eq!(world.say("move-waiting c1"), "102 to revision 2 | tasks waiting");
    let changed = world.engine.kv().dump().into_iter().filter(|row| !before.contains(row));
    assert!(changed.count() < 10);
}

#[test]
fn a_move_frees_the_revisions_that_block_an_upload() {
    for setting in ["move-waiting", "latest"] {
        let mut world = World::new();
        for _ in 0..REVISIONS_MAX {
            say_all(&mut world, "code job | submit job a+1d");
        }
        assert_eq!(world.say("code job"), "rejected OverQuota Revisions");
        for _ in 0..REVISIONS_MAX {
            say_all(&mut world, &format!("code job {setting} | submit job a+1d"));
        }
        say_all(&mut world, "cancel t1 | again t2");
        world.assert_invariants(setting);
        assert!(tasks(&world).iter().all(|task| task.revision == 2 * REVISIONS_MAX));
    }
}

#[test]
fn the_revision_for_the_retry_of_a_running_task_stays() {
    let mut world = World::new();
    say_all(&mut world, "code job retries=1/1s | join a 1 | submit job a | place t1@a/1");
    say_all(&mut world, "code job move-waiting");
    let uploads = vec!["code job"; REVISIONS_KEPT as usize + 2].join("|");
    say_all(&mut world, &format!("{uploads} | report t1.1@a/1 error"));
    assert_eq!(world.say("revisions c1"), "1 2, 1 older");
    world.assert_invariants("after the retry");
    // The retry's row now names a deleted revision.
    say_all(&mut world, "code job move-waiting | again t1");
    world.assert_invariants("after a manual retry");
}

#[test]
fn a_task_that_takes_the_newest_revision_takes_its_retries() {
    let sleep = "submit job a | join a 1 | place t1@a/1 | await t1.1 go 8d | report t1.1@a/1 lost";
    for (wait, attempt) in [(sleep, 2), ("submit job a+8d | join a 1", 1)] {
        for (before, after) in [(0, 2), (3, 0)] {
            let mut world = World::new();
            say_all(&mut world, &format!("code job retries={before} | {wait}"));
            say_all(&mut world, &format!("code job retries={after}"));
            pass(&mut world, Millis::from_secs(9 * 86_400));
            say_all(&mut world, &format!("place t1@a/1 | report t1.{attempt}@a/1 error"));
            world.assert_invariants(wait);
            assert_eq!(tasks(&world).len() == 2, after > 0, "{wait}: {before} to {after} retries");
        }
    }
}

fn random_line(world: &mut World, chance: &mut Chance) -> String {
    let payload = chance.pick(&["a", "a+1s", "a+9d", "a~1s", "a@k", "a&&u", "a*2"]);
    let (tasks, number) = (tasks(world), chance.below(12));
    let Some(task) = tasks.get(number as usize).filter(|_| chance.below(2) > 0) else {
        let setting = chance.pick(&["", "", "", "latest", "move-waiting"]);
        return match chance.below(10) {
            0 => "move-waiting c1".into(),
            1 => format!("group g{number} >>job job:a seal"),
            2..7 => format!("code job retries=2/1s backoff=2s {setting}"),
            _ => format!("submit job {payload}"),
        };
    };
    let id = world.name_of('t', task.id.0);
    match (chance.below(12), task.state) {
        (0, _) => format!("cancel {id}"),
        (1, _) => format!("again {id}"),
        (_, TaskState::Waiting) => format!("place {id}@a/1"),
        (2, _) => format!("call job a of={id}"),
        _ => {
            let event = chance.pick(&["complete", "error", "lost"]);
            format!("report {id}.{}@a/1 {event}", task.attempts.len())
        }
    }
}

#[test]
fn random_commands_keep_the_invariants_and_leave_no_row() {
    for seed in 0..crate::rounds(6, 1_000) {
        let (mut world, mut chance) = (World::new(), Chance(seed));
        say_all(&mut world, "code job | join a 50");
        for _ in 0..200 {
            if chance.below(10) == 0 {
                pass(&mut world, Millis(chance.below(2_000)));
            }
            let line = random_line(&mut world, &mut chance);
            world.say(&line);
            world.assert_invariants(&format!("seed {seed}: {line}"));
            if line.contains("move-waiting") || line.contains("latest") {
                assert!(world.say("revisions c1").ends_with(", 0 older"), "seed {seed}");
            }
        }
        say_all(&mut world, "drop-project | lose a 1");
        for _ in 0..2 {
            pass(&mut world, Millis::from_secs(400 * 86_400));
        }
        assert_eq!(world.rows(), "L 1, n 1", "seed {seed}");
    }
}
