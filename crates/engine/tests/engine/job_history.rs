//! The job as the unit of history: long jobs, large upgrades, and random histories.

use bessemer_engine::read_work::TaskView;
use bessemer_model::Millis;
use bessemer_model::limits::{HISTORY_FAILURE_AGE, JOB_TRIES_KEPT};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::policy_words::tasks;
use crate::world::World;

fn world(version: u32) -> World {
    let mut world = World::empty();
    say_all(&mut world, &format!("init {version} | project | code f | join a 1000"));
    world
}

fn all(world: &World) -> Vec<TaskView> {
    tasks(world, |_| true)
}

/// Fails a waiting task, and returns its manual retry.
fn fail_and_retry(world: &mut World, task: &str) -> String {
    say_all(world, &format!("place {task}@a/1 | report {task}.1@a/1 error"));
    world.say(&format!("again {task}")).split(' ').next().unwrap().to_owned()
}

/// The number of tries on the way from the first task to the unfinished one.
fn chain_length(world: &World) -> usize {
    let all = all(world);
    let next = |task: &&TaskView| task.again.map(|id| all.iter().find(|it| it.id == id).unwrap());
    let chain = Vec::from_iter(std::iter::successors(all.first(), next));
    assert_eq!(chain.last().unwrap().ended_at, None);
    chain.len()
}

#[test]
fn a_long_job_keeps_its_first_and_its_newest_tries() {
    for version in [5, 6] {
        let (mut world, mut task) = (world(version), "t1".to_owned());
        say_all(&mut world, "call f x once=o");
        for _ in 0..150 {
            task = fail_and_retry(&mut world, &task);
        }
        say_all(&mut world, "upgrade 6");
        pass(&mut world, HISTORY_FAILURE_AGE);
        for _ in 0..30 {
            pass(&mut world, Millis(20));
        }
        world.assert_invariants("after the upgrade");
        assert_eq!((all(&world).len(), chain_length(&world)), (JOB_TRIES_KEPT, JOB_TRIES_KEPT));
        assert_eq!(world.say("call f x once=o"), "t1 (existed)");
        assert!(world.say("signal t1 paid 1").starts_with("done"));
        say_all(&mut world, &format!("cancel {task} | erase t1"));
        assert_eq!(all(&world), []);
        world.assert_invariants("after the deletion");
    }
}

#[test]
fn a_large_history_is_upgraded_in_steps_and_loses_nothing_meanwhile() {
    let mut world = world(4);
    say_all(&mut world, "submit f x*100 | submit f x*100 | submit f x*100 | submit f last");
    for number in 1..=300 {
        say_all(&mut world, &format!("cancel t{number}"));
    }
    say_all(&mut world, "upgrade 5");
    let retry = fail_and_retry(&mut world, "t301");
    say_all(&mut world, "upgrade 6 | quota history=10");
    assert!(world.rows().contains("F "), "one step does not convert all: {}", world.rows());
    say_all(&mut world, &format!("place {retry}@a/1 | report {retry}.1@a/1 complete"));
    world.assert_invariants("during the upgrade");
    assert_eq!(all(&world).len(), 302);
    for _ in 0..10 {
        pass(&mut world, Millis(20));
    }
    world.assert_invariants("after the upgrade");
    assert_eq!(all(&world).len(), 10);
    assert!(world.say("task t301").starts_with("error"));
}

/// The invariant checker finds any try that points to a missing one.
#[test]
fn random_jobs_stay_whole_and_leave_no_row() {
    for seed in 0..crate::rounds(12, 400) {
        let (mut world, mut chance) = (world(3 + seed as u32 % 4), Chance(seed));
        say_all(&mut world, "code g retries=2/1s");
        let (upgrade_at, mut named) = (chance.below(80), 0);
        for round in 0..200 {
            let task = format!("t{}", named - chance.below(named.clamp(1, 8)));
            let (code, age) = (["f", "g"][chance.below(2) as usize], 1 + chance.below(5));
            let line = match chance.below(14) {
                _ if round == upgrade_at => "upgrade 6".to_owned(),
                0 => format!("call {code} x once=o{round}"),
                1 => format!("group g{round} {code}:a seal"),
                2 | 3 => format!("submit {code} x&&u"),
                _ if named == 0 => continue,
                4 | 5 => format!("again {task}"),
                6 => format!("place {task}@a/1 | call {code} y of={task}"),
                7 | 8 => format!("place {task}@a/1 | report {task}.1@a/1 error"),
                9 => format!("place {task}@a/1 | report {task}.1@a/1 complete result=x"),
                10 => format!("{} {task}", ["cancel", "erase"][chance.below(2) as usize]),
                11 => format!("policy c{} successes={age}m failures={age}m", 1 + chance.below(2)),
                12 => format!("quota history={}", 2 + chance.below(20)),
                _ => format!("retry-group g{}", chance.below(round + 1)),
            };
            for words in line.split(" | ").chain(["tasks"]) {
                let answer = world.say(words);
                let numbers =
                    answer.split([' ', ',']).filter_map(|it| it.strip_prefix('t')?.parse().ok());
                named = numbers.fold(named, u64::max);
            }
            pass(&mut world, Millis::from_secs(chance.below(15)));
            if round % 4 == 0 {
                world.assert_invariants(&format!("seed {seed}, round {round}: {line}"));
            }
        }
        say_all(&mut world, "drop-project");
        pass(&mut world, HISTORY_FAILURE_AGE);
        let rows = world.engine.kv().dump();
        let left = rows.iter().find(|(_, key, _)| b"J[]}".contains(&key[0]));
        assert_eq!(left, None, "seed {seed}");
    }
}
