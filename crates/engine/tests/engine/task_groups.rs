//! Task groups at size: bounded steps, cost per member, and limits. `transcripts/task_groups.txt`
//! has their semantics.

use bessemer_engine::read_task_groups::{self as reads, MemberQuery};
use bessemer_model::Millis;
use bessemer_model::limits::{RESULT_BYTES_MAX, TASK_GROUP_CODES_MAX};
use bessemer_model::work::task_group::MemberState;

use crate::group_words::find;
use crate::leftovers::{pass, say_all};
use crate::world::World;

fn world() -> World {
    let mut world = World::new();
    say_all(&mut world, "code job | join a 4");
    world
}

fn run(world: &mut World, task: u32, end: &str) {
    say_all(world, &format!("place t{task}@a/1 | report t{task}.1@a/1 {end}"));
}

fn member_rows(world: &World) -> usize {
    world.engine.kv().dump().iter().filter(|(_, key, _)| key.starts_with(b"Om")).count()
}

#[test]
fn cancellation_and_deletion_take_bounded_steps_and_leave_no_row() {
    let mut world = world();
    say_all(&mut world, "group g >>job with=x job:a*250 seal | cancel-group g");
    for (second, pending) in [(1, 150), (2, 50), (3, 0)] {
        say_all(&mut world, &format!("at {second}s tick | restart"));
        assert_eq!(find(&world, "g").unwrap().counts.pending, pending);
        assert_eq!(world.engine.applied().log_time, Millis::from_secs(second));
    }
    assert_eq!(world.say("group-info g"), "cancelled, 250 cancelled");
    say_all(&mut world, "drop-group g");
    for (second, rows) in [(4, 150), (5, 50), (6, 0)] {
        say_all(&mut world, &format!("at {second}s tick"));
        assert_eq!(member_rows(&world), rows);
    }
    pass(&mut world, Millis::from_secs(30 * 86_400));
    let rows = world.rows();
    assert!(rows.contains("O 1,") && !rows.contains("body") && !rows.contains('g'), "{rows}");
}

#[test]
fn a_deleted_project_takes_a_large_group_with_it_in_any_state() {
    for last in ["tick", "add g seal", "cancel-group g"] {
        let mut world = world();
        say_all(&mut world, &format!("group g >q job:a*600 | {last} | drop-project | sweep"));
        say_all(&mut world, "at 1s tick");
        for _ in 0..6 {
            pass(&mut world, Millis(10));
        }
        assert_eq!(world.rows(), "L 1, N 1, n 1", "{last}");
    }
}

#[test]
fn a_member_costs_the_same_in_a_group_of_any_size() {
    let cost = |others: u32| {
        let mut world = world();
        say_all(&mut world, &format!("group g >>job job:a*{others}"));
        let before = world.engine.rows_touched();
        say_all(&mut world, "add g job:b#last seal");
        run(&mut world, others + 1, "complete result=x");
        world.engine.rows_touched() - before
    };
    assert_eq!(cost(1), cost(1000));
}

#[test]
fn pages_end_at_their_count_or_size_and_continue() {
    let mut world = world();
    say_all(&mut world, "group g job:a*7 seal");
    for task in 1..=7 {
        let end = if task % 2 == 0 { "error" } else { "complete" };
        run(&mut world, task, &format!("{end} result=x%{RESULT_BYTES_MAX}"));
    }
    let page = |from, count, state, with_results| {
        let query = MemberQuery { from, count, state, with_results };
        let page = reads::members(world.engine.kv(), &find(&world, "g").unwrap(), &query).unwrap();
        (page.members.iter().map(|member| member.index).collect::<Vec<_>>(), page.has_more)
    };
    assert_eq!(page(0, 7, None, false), ((0..7).collect(), false));
    assert_eq!(page(0, 7, None, true), (vec![0, 1, 2, 3], true));
    assert_eq!(page(4, 7, None, true), (vec![4, 5, 6], false));
    assert_eq!(page(0, 2, Some(MemberState::Failed), false), (vec![1, 3], true));
    assert_eq!(page(4, 2, Some(MemberState::Failed), false), (vec![5], false));
}

#[test]
fn a_group_has_a_bounded_number_of_code_packages() {
    let mut world = world();
    say_all(&mut world, "group g");
    for code in 0..TASK_GROUP_CODES_MAX {
        say_all(&mut world, &format!("code c{code} | add g c{code}:a"));
    }
    assert_eq!(world.say("add g job:a"), "rejected CountOutOfRange GroupCodes");
    say_all(&mut world, "add g c0:a");
}
