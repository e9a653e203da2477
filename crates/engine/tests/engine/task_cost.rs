//! What a task and a message cost in operations on rows. Every replica performs each of them.

use bessemer_engine::RowCounts;
use bessemer_model::{Command, Request, WorkCommand};

use crate::leftovers::say_all;
use crate::world::World;

#[test]
fn a_plain_task_touches_no_more_rows_than_at_version_3() {
    let [old, new] = [3, 4].map(|version| {
        let mut world = World::empty();
        say_all(&mut world, &format!("init {version} | project | code job | join a 1"));
        say_all(&mut world, "submit job x | place t1@a/1 | report t1.1@a/1 complete");
        let before = world.engine.rows_touched();
        say_all(&mut world, "submit job x | place t2@a/1 | report t2.1@a/1 complete");
        world.engine.rows_touched() - before
    });
    assert!(0 < new && new <= old, "{new} rows, and {old} at version 3");
}

/// Tasks or messages in each entry, as under load.
const BATCH: usize = 100;

fn cost(world: &mut World, run: impl FnOnce(&mut World)) -> RowCounts {
    let before = world.engine.row_counts();
    run(world);
    let RowCounts { reads, writes } = world.engine.row_counts();
    RowCounts { reads: reads - before.reads, writes: writes - before.writes }
}

/// Submits a batch, which the same entry assigns, and reports its starts and ends in a second one.
fn run_tasks(world: &mut World, round: usize) {
    say_all(world, &format!("submit f {}", ["x"; BATCH].join(" ")));
    let mut reports = Vec::new();
    for number in round * BATCH + 1..=(round + 1) * BATCH {
        for event in ["running", "complete"] {
            let words = ["report", &format!("t{number}.1@worker/1/a/1"), event];
            let Some(WorkCommand::ReportAttempts { reports: one }) =
                crate::work_words::command(world, &words)
            else {
                unreachable!("the words are those of a report");
            };
            reports.extend(one);
        }
    }
    let requests = reports.chunks(BATCH).map(|reports| Request {
        project: world.project.clone(),
        retry: None,
        origin: None,
        command: Command::Work(WorkCommand::ReportAttempts { reports: reports.to_vec() }),
    });
    let requests = Vec::from_iter(requests);
    world.entry(None, &requests);
}

/// The operations of one batch of tasks on a worker, after the first batch has created shared rows.
fn task_batch() -> RowCounts {
    let mut world = World::new();
    say_all(&mut world, "code f workers warm | refill | sharing 100 worker a 1 f version=shop/v1");
    run_tasks(&mut world, 0);
    let counts = cost(&mut world, |world| run_tasks(world, 1));
    assert!(world.say(&format!("task t{}", 2 * BATCH)).starts_with("complete"));
    counts
}

#[track_caller]
fn assert_at_most(found: RowCounts, reads: u64, writes: u64) {
    assert!(
        found.reads <= reads && found.writes <= writes,
        "{found:?} for {BATCH}. If the product needs the further operations, raise the bounds"
    );
}

#[test]
fn the_row_operations_of_a_task_do_not_grow() {
    assert_at_most(task_batch(), 1_442, 1_233);
}

#[test]
fn the_row_operations_of_a_message_do_not_grow() {
    let mut world = World::new();
    say_all(&mut world, "put q");
    let acks = Vec::from_iter((1..=BATCH).map(|number| format!("m{number}:r{number}"))).join(" ");
    let lines = format!("post q {} | reserve q {BATCH} | acks q {acks}", ["x"; BATCH].join(" "));
    let counts = cost(&mut world, |world| say_all(world, &lines));
    assert!(world.say("info q").starts_with("size 0 of 100"));
    assert_at_most(counts, 308, 912);
}
