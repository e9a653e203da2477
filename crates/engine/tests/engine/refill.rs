//! Assignments in the entry that frees a slot or queues a task.

use bessemer_model::{Command, Effect, Request, WorkCommand};

use crate::leftovers::say_all;
use crate::security::request;
use crate::world::World;

/// Refill is enabled after `setup`.
fn world(setup: &str) -> World {
    let mut world = World::new();
    say_all(&mut world, &format!("{setup} | refill"));
    world
}

/// Applies commands that are separated by `|` as one entry. Returns its assignments, followed by
/// `placer` if it wakes the placer.
fn entry(world: &mut World, lines: &str) -> String {
    let requests: Vec<Request> = lines.split('|').map(|line| request(world, line)).collect();
    apply(world, &requests)
}

fn apply(world: &mut World, requests: &[Request]) -> String {
    let told = world.entry(None, requests);
    let bessemer_engine::PartResult::Fresh(results) = &told.parts[0].result else { panic!() };
    for result in results {
        world.outcome(result.as_ref().unwrap());
    }
    let mut words = Vec::new();
    for (one, _) in &told.refilled {
        let runner = one.runner.as_worker().map_or(one.runner.as_str(), |(_, name)| name);
        words.push(format!("{}@{runner}", world.name_of('t', one.task.0)));
    }
    words.extend(told.effects.contains(&Effect::TasksWaiting).then(|| "placer".to_owned()));
    world.assert_invariants("after a refill");
    words.join(" ")
}

#[track_caller]
fn expect(world: &mut World, steps: &[(&str, &str)]) {
    for (lines, expected) in steps {
        assert_eq!(entry(world, lines), *expected, "{lines}");
    }
}

#[test]
fn a_backlog_of_many_functions_takes_one_entry_per_task() {
    let names = Vec::from_iter((0..20).map(|n| format!("f{n}")));
    let mut world = world(&format!("worker w 1 {}", names.join(",")));
    for name in names.iter().chain(names.iter().rev()) {
        say_all(&mut world, &format!("code {name} workers | submit {name} x"));
    }
    let before = world.engine.applied().index.0;
    for n in 1..=40 {
        let next = if n < 40 { format!("t{}@w", n + 1) } else { String::new() };
        assert_eq!(entry(&mut world, &format!("report t{n}.1@worker/1/w/1 complete")), next);
    }
    assert_eq!(world.engine.applied().index.0 - before, 40);
}

#[test]
fn submits_reports_joins_and_timers_assign_in_their_own_entries() {
    let steps = [
        ("submit f a", "t1@a"),
        ("submit f b c d e f+1s", "t2@a"),
        ("report t1.1@a/1 complete | report t2.1@a/1 complete", "t3@a t4@a"),
        ("report t1.1@a/1 complete", ""),
        ("join b 2", "t5@b"),
        ("at 1s tick", "t6@b"),
    ];
    expect(&mut world("code f | join a 2"), &steps);
}

#[test]
fn priorities_hold_across_code_packages_and_age_promotes() {
    let steps = [
        ("submit f a b | submit g c!high d!high", "t3@a"),
        ("report t3.1@a/1 complete", "t4@a"),
        ("at 600s join a 1 | submit g e!high | report t4.1@a/1 complete", "t1@a"),
    ];
    expect(&mut world("code f | code g | join a 1"), &steps);
}

#[test]
fn tasks_that_are_read_ahead_keep_their_order_and_limits() {
    let mut world = world("code f max=7 | code g | submit f a b c | submit g d | submit f e f");
    let all = "t7@a t8@a t9@a t1@a t2@a t3@a t4@a t5@a";
    expect(&mut world, &[("submit f g!high h!high i!high | join a 20", all)]);
}

#[test]
fn keys_take_turns_and_limits_hold() {
    let steps = [("submit f a@x b@x c@x d@y e@y", "t1@a t4@a t2@a t5@a")];
    expect(&mut world("code f max=4 | join a 9"), &steps);
}

#[test]
fn projects_get_slots_by_weight() {
    let other = "in other | project | share weight=300 | code f | submit f a*5";
    let mut world = world(&format!("code f | submit f a*5 | {other}"));
    expect(&mut world, &[("join a 5", "t1@a t6@a t7@a t8@a t2@a")]);
}

#[test]
fn a_reserved_slot_stays_free() {
    let mut world = world("join a 2 | pool default p=1 | in other | project | code f");
    expect(&mut world, &[("submit f a b", "t1@a placer")]);
}

#[test]
fn drained_unavailable_and_silent_runners_get_nothing() {
    let steps = [
        ("refill 2 | submit f a", "placer"),
        ("refill", "t1@node-2"),
        ("at 13s submit f b", "placer"),
        ("join a 9 | undrain a", "t2@a placer"),
    ];
    expect(&mut world("code f | join a 9 | drain a | join node-2 9"), &steps);
}

#[test]
fn a_warm_runner_is_preferred_unless_it_gave_the_task_back() {
    let steps = [
        ("submit f a", "t1@b"),
        ("handlers a 9 | submit f b | submit g c", "t2@b t3@a"),
        ("report t2.1@b/1 lost", "t2@a"),
    ];
    expect(&mut world("code f warm | code g | handlers b 3"), &steps);
}

#[test]
fn an_image_does_not_fall_back_to_a_host() {
    let steps = [("submit f a b", "t1@a"), ("host b 1", "")];
    expect(&mut world("code f image=app | engine a 1"), &steps);
    expect(&mut world("code f image=app | host b 1 | engine a 1"), &[("submit f a", "placer")]);
}

#[test]
fn no_task_passes_a_ready_message() {
    let steps = [("submit f a", "t1@a"), ("post q x", "placer"), ("submit f b", "placer")];
    expect(&mut world("code f | put q worker=f | join a 9"), &steps);
}

#[test]
fn a_function_without_a_worker_blocks_nothing() {
    let steps = [("submit g a!high | submit f b", "t2@w")];
    expect(&mut world("code f workers | code g workers | worker w 1 f | join a 1"), &steps);
}

#[test]
fn the_placer_continues_beyond_the_bound_of_an_entry() {
    let mut world = world("code f | submit f a*400 | submit f b");
    assert!(entry(&mut world, "join a 500").ends_with("t400@a placer"));
    let mut world = World::empty();
    say_all(&mut world, "init 4 | project | code f | submit f a*100 | submit f b | refill");
    assert!(entry(&mut world, "join a 500").ends_with("t100@a placer"));
}

#[test]
fn a_shared_slot_is_refilled_until_an_earlier_task_needs_all_of_it() {
    let mut world = world("code f workers | code g workers config=own");
    let mut join = request(&mut world, "worker w 1 f,g");
    if let Command::Work(WorkCommand::JoinRunner { capabilities: Some(it), .. }) = &mut join.command
    {
        (it.concurrent_instances, it.threads) = (true, 2);
    }
    apply(&mut world, &[join]);
    let steps = [
        ("submit f a b c | submit g d | submit f e", "t1@w t2@w"),
        ("report t1.1@worker/1/w/1 complete", "t3@w"),
        ("report t2.1@worker/1/w/1 complete", "placer"),
        ("report t3.1@worker/1/w/1 complete", "t4@w placer"),
    ];
    expect(&mut world, &steps);
}

#[test]
fn native_code_refills_only_a_runner_of_its_architecture() {
    expect(&mut world("code f cpu=aarch64 | aarch64 a 1"), &[("submit f x", "t1@a")]);
    expect(&mut world("code f cpu=aarch64 | x86_64 a 1"), &[("submit f x", "")]);
}
