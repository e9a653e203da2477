//! The transcript word `lineage`, and the limits of a lineage.

use bessemer_engine::read_lineage::{Presence, Start, Subject, failed_children, lineage};
use bessemer_model::{Millis, QueueName, TaskId};

use crate::leftovers::{pass, say_all};
use crate::words::message_id;
use crate::world::{World, rejection_words};

/// `lineage TASK` or `lineage QUEUE MESSAGE`. `!` marks a failed step, and `*` the last error.
pub fn words(world: &mut World, of: &str) -> String {
    let start = match of.trim().split_once(' ') {
        Some((queue, id)) => Start::Message(QueueName::new(queue), message_id(world, id)),
        None => Start::Task(TaskId(world.number_of(of.trim()))),
    };
    let found = match lineage(world.engine.kv(), &world.project, &start).unwrap() {
        Ok(found) => found,
        Err(rejection) => return format!("rejected {}", rejection_words(&rejection)),
    };
    let steps = found.steps.into_iter().map(|step| {
        let what = match step.subject {
            Subject::Task(task) => world.name_of('t', task.id.0),
            Subject::ExpiredTask(id) => format!("{} expired", world.name_of('t', id.0)),
            Subject::Message(queue, id, Presence::Present(it)) => {
                let how = if it.is_redriven { "redriven to" } else { "in" };
                format!("{} {how} {queue}", world.message_name(id))
            }
            Subject::Message(queue, id, Presence::Redriven(_)) => {
                format!("{} Redriven {queue}", world.message_name(id))
            }
            Subject::Message(queue, id, presence) => {
                format!("{} {presence:?} {queue}", world.message_name(id))
            }
            Subject::Push(_, push) => format!("{} {:?}", push.subscriber.name, push.state),
            Subject::Group(group) => group.name.to_string(),
            Subject::ExpiredGroup(name) => format!("{name} expired"),
        };
        let mut text = format!("{:?} {what}", step.link);
        text.extend(step.is_failed.then_some('!'));
        text.extend(step.is_last_error.then_some('*'));
        text.extend((step.omitted > 0).then(|| format!(" +{}", step.omitted)));
        text
    });
    let all: Vec<String> = steps.chain(found.is_partial.then(|| "partial".into())).collect();
    if all.is_empty() { "nothing".into() } else { all.join(", ") }
}

#[test]
fn tasks_from_before_the_upgrade_are_found_or_the_lineage_is_partial() {
    const MANY: &str = "submit job x*1000 | submit job x*1000";
    let found = "Start m1 in q, Delivery t1!*";
    for (before, expected) in [("tick", found), (MANY, "Start m1 in q, partial")] {
        let mut world = World::empty();
        say_all(&mut world, "init 2 | project | code job | put q worker=job | join a 2 | post q x");
        say_all(&mut world, &format!("work q@a/1 | report t1.1@a/1 error | {before}"));
        assert_eq!(world.say("lineage q m1"), expected);
        say_all(&mut world, &format!("upgrade 3 | {MANY} | post q y"));
        assert_eq!(world.say("lineage q m1"), expected);
        assert!(world.say("lineage t1").starts_with("Start m1 in q, Delivery t1!"));
        assert_eq!(world.say("lineage q m2"), "Start m2 in q");
    }
}

#[test]
fn a_redriven_message_keeps_its_failed_tasks_at_cluster_version_3() {
    let mut world = World::empty();
    say_all(&mut world, "init 3 | project");
    say_all(&mut world, "code job | put q worker=job dead=d/2 | join a 1 | post q x");
    say_all(&mut world, "work q@a/1 | report t1.1@a/1 error retry=never | redrive d m1>q");
    for queue in ["q", "d"] {
        let found = world.say(&format!("lineage {queue} m1"));
        assert_eq!(found, "Start m1 redriven to q, Delivery t1!*");
    }
    say_all(&mut world, "work q@a/1 | report t2.1@a/1 error retry=never");
    let dead = "Start m1 DeadLettered q, Delivery t1, Delivery t2!*, DeadLetter m1 in d";
    assert_eq!(world.say("lineage d m1"), dead);
    say_all(&mut world, "post other y | redrive d m1>other");
    let moved = "Start m1 Moved q, Delivery t1, Delivery t2!*, Moved m1 redriven to other";
    assert_eq!(world.say("lineage other m1"), moved);
}

#[test]
fn a_dead_letter_of_cluster_version_1_is_not_called_redriven() {
    let mut world = World::empty();
    say_all(&mut world, "init 1 | project | put q dead=d/1 | post q x | reserve q 1");
    pass(&mut world, Millis::from_secs(61));
    say_all(&mut world, "reserve q 1");
    assert_eq!(world.say("lineage d m1"), "Start m1 in d");
}

#[test]
fn many_deliveries_are_counted_and_the_requested_one_is_listed() {
    let mut world = World::new();
    say_all(&mut world, "code job | put q worker=job | join a 1 | post q x");
    for task in 1..=15 {
        say_all(&mut world, &format!("work q@a/1 | report t{task}.1@a/1 error"));
        pass(&mut world, Millis::from_secs(61));
    }
    let found = world.say("lineage t2");
    assert!(found.starts_with("Start m1 in q +4, Delivery t2, Delivery t6, "), "{found}");
    assert!(found.ends_with("Delivery t14, Delivery t15!"), "{found}");
}

#[test]
fn a_long_chain_is_partial_and_includes_the_requested_task() {
    let mut world = World::new();
    say_all(&mut world, "code s121 | join a 1");
    for step in (1..=120).rev() {
        say_all(&mut world, &format!("code s{step} then=>>s{}", step + 1));
    }
    say_all(&mut world, "submit s1 x");
    for n in 1..=120 {
        say_all(&mut world, &format!("place t{n}@a/1 | report t{n}.1@a/1 complete | next t{n}"));
    }
    assert!(world.say("lineage t1").ends_with("OnSuccess t100, partial"));
    let found = world.say("lineage t121");
    assert!(found.starts_with("Start t71, ") && found.ends_with("t121, partial"), "{found}");
}

/// A cluster of this version, in which `t1` runs.
fn with_parent(version: u32) -> World {
    let mut world = World::empty();
    say_all(&mut world, &format!("init {version} | project | code job | join a 4"));
    say_all(&mut world, "submit job x | place t1@a/1");
    world
}

/// How many tasks and groups of `t1` have failed.
fn failures(world: &mut World) -> (usize, usize) {
    let parent = TaskId(world.number_of("t1"));
    let found = failed_children(world.engine.kv(), parent).unwrap();
    (found.tasks.len(), found.groups.len())
}

#[test]
fn parents_are_recorded_only_from_cluster_version_4() {
    let mut world = with_parent(3);
    say_all(&mut world, "as t1.1 submit job x | as t1.1 post q x | as t1.1 group g >q job:a");
    assert_eq!(world.say("lineage t1"), "Start t1");
    assert_eq!(world.say("lineage t2"), "Start t2");
    assert_eq!(world.say("lineage t3"), "Start g, Member t3");
    assert_eq!(world.say("lineage q m1"), "Start m1 in q");
    say_all(&mut world, "upgrade 4 | as t1.1 submit job x");
    assert_eq!(world.say("lineage t1"), "Start t1, Started t4");
}

#[test]
fn many_children_are_counted_and_a_late_failure_is_listed() {
    let mut world = with_parent(4);
    for _ in 0..30 {
        say_all(&mut world, "as t1.1 submit job x");
    }
    say_all(&mut world, "report t1.1@a/1 complete");
    assert!(world.say("lineage t1").starts_with("Start t1 +20, Started t2, "));
    assert!(world.say("lineage t31").starts_with("Start t1 +19, Started t31, Started t2, "));
    say_all(&mut world, "place t31@a/1 | report t31.1@a/1 error");
    assert!(world.say("lineage t1").ends_with("Started t11, Started t31!"));
    assert_eq!(failures(&mut world), (1, 0));
    say_all(&mut world, "again t31");
    assert_eq!(failures(&mut world), (0, 0));
    for task in 2..=30 {
        say_all(&mut world, &format!("place t{task}@a/1 | report t{task}.1@a/1 error"));
    }
    assert!(world.say("lineage t1").starts_with("Start t1 +10, "));
}

#[test]
fn a_late_group_with_a_failed_member_is_listed() {
    let mut world = with_parent(4);
    for group in 1..=12 {
        say_all(&mut world, &format!("as t1.1 group n{group} >q job:a seal"));
    }
    say_all(&mut world, "place t13@a/1 | report t13.1@a/1 error");
    assert_eq!(failures(&mut world), (0, 1));
    say_all(&mut world, "drop-group n12");
    assert_eq!(failures(&mut world), (0, 0));
}

#[test]
fn a_batch_keeps_the_parent_of_each_message() {
    let mut world = with_parent(4);
    say_all(&mut world, "put q worker=job+4 | post q a | as t1.1 post q b c | post q d");
    say_all(&mut world, "work q@a/1 | report t2.1@a/1 complete");
    let has_parent = |id| world.say(&format!("lineage q {id}")).starts_with("Start t1");
    assert_eq!(["m1", "m2", "m3", "m4"].map(has_parent), [false, true, true, false]);
}
