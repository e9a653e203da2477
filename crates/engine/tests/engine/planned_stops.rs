//! Planned stops and departures of runners, and their transcript commands.
//!
//! ```text
//! stopping a#1     joins without slots, and announces its stop
//! departing a#1    the same, and is not expected back
//! ```

use bessemer_engine::read_work;
use bessemer_model::limits::{TASK_ATTEMPTS_MAX, TASK_PLANNED_STOPS_MAX};
use bessemer_model::work::Capabilities;
use bessemer_model::{TaskId, WorkCommand};

use crate::work_words;
use crate::world::World;

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let [verb @ ("stopping" | "departing"), runner] = words else { return None };
    let mut join = work_words::command(world, &["join", runner, "0"])?;
    if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
        let transient = *verb == "departing";
        *capabilities = Some(Capabilities { stopping: true, transient, ..Capabilities::default() });
    }
    Some(join)
}

fn world_after(lines: &[&str]) -> World {
    let mut world = World::new();
    for line in lines {
        world.say(line);
    }
    world
}

/// Runs attempt `n` of t1 on a new runner, which then stops or crashes. Returns the task's state.
fn interrupt(world: &mut World, n: u32, is_planned: bool) -> String {
    world.say(&format!("join r{n} 1"));
    assert_eq!(world.say(&format!("place t1@r{n}/1")), format!("attempt {n} | for r{n}"));
    assert_eq!(world.say(&format!("report t1.{n}@r{n}/1 running")), "yes");
    // A runner that crashed may come back without slots, too.
    world.say(&if is_planned { format!("stopping r{n}#1") } else { format!("join r{n}#1 0") });
    world.say("task t1")
}

#[test]
fn only_crashes_count_towards_the_five_attempts() {
    let mut world = world_after(&["code hello", "submit hello a"]);
    let last = 10 * TASK_ATTEMPTS_MAX;
    for n in 1..last {
        assert!(interrupt(&mut world, n, !n.is_multiple_of(10)).starts_with("waiting"));
    }
    let job = read_work::job(world.engine.kv(), TaskId(world.number_of("t1"))).unwrap().unwrap();
    assert_eq!(job.planned_stops, 45);
    assert!(interrupt(&mut world, last, false).contains("Gave up after 5 lost attempts"));
}

#[test]
fn a_message_stays_reserved_until_the_limit_of_planned_stops() {
    let mut world = world_after(&[
        "code hello",
        "put q worker=hello",
        "post q x",
        "join a 1",
        "work q@a/1",
        "stopping a#1",
    ]);
    for n in 2..TASK_PLANNED_STOPS_MAX {
        assert!(interrupt(&mut world, n, true).starts_with("waiting"));
        assert!(world.say("info q").contains("reserved 1, delayed 0"));
    }
    let ended = interrupt(&mut world, TASK_PLANNED_STOPS_MAX, true);
    assert!(ended.contains("Gave up after 100 planned stops"), "{ended}");
    assert!(world.say("info q").contains("reserved 0, delayed 1"));
}

#[test]
fn departed_runners_leave_the_list_at_once_and_no_row_after_a_day() {
    let mut world = World::new();
    for n in 0..20 {
        world.say(&format!("join scaled-{n} 1"));
        world.say(&format!("departing scaled-{n}#1"));
        world.say(&format!("lose scaled-{n} 2"));
    }
    assert_eq!(read_work::runners(world.engine.kv()).unwrap(), []);
    let has_rows = |world: &World| {
        let rows = world.engine.kv().dump();
        rows.iter().any(|(_, key, _)| String::from_utf8_lossy(key).contains("scaled-"))
    };
    assert!(has_rows(&world));
    world.say("at 25h tick");
    assert!(!has_rows(&world));
}
