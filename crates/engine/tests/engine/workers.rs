//! A project's workers, and their transcript command.
//!
//! ```text
//! worker a#1 2 f,g [POOL]    joins as worker/N/a with 2 slots and these functions
//! worker a#1 2 =f,g          the same with only their digest
//! worker a#1 2 f,f[]         its code of `f` takes batches
//! worker a#1 2 f version=shop/v1
//! worker a#1 2 f egress=1:ready[,rev=2][,broken]     with a report, in the words of `offer`
//! ```

use std::collections::BTreeSet;

use bessemer_engine::read_workers::{self, batch_function_id, function_id};
use bessemer_engine::{read_applications, read_demand, read_pools, read_work};
use bessemer_model::limits::{APPLICATION_REGISTRATIONS_MAX, REVISIONS_MAX, WORKERS_DEFAULT};
use bessemer_model::work::Capabilities;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::{VersionId, WorkerVersion};
use bessemer_model::{CodeName, PoolName, RunnerId, TaskId, WorkCommand};

use crate::applications::given;
use crate::work_words;
use crate::world::World;

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let version = given(words, "version=")
        .and_then(|id| VersionId::parse(&id))
        .map(|id| WorkerVersion { id, git_commit: "3fa9c1e".into(), registration: "".into() });
    let egress = given(words, "egress=")
        .map(|report| crate::egress_words::report(world, &Vec::from_iter(report.split(','))));
    let words = Vec::from_iter(
        words
            .iter()
            .copied()
            .filter(|it| !it.starts_with("version=") && !it.starts_with("egress=")),
    );
    let ["worker", name, slots, list, pools @ ..] = &words[..] else { return None };
    let project = read_workers::project_number(world.engine.kv(), &world.project).unwrap()?;
    let runner = RunnerId::of_worker(project, name);
    let mut join =
        work_words::command(world, &[&["join", runner.as_str(), *slots], pools].concat())?;
    let id = |name: &str| match name.strip_suffix("[]") {
        Some(name) => batch_function_id(&CodeName::new(name)),
        None => function_id(&CodeName::new(name)),
    };
    let ids: BTreeSet<_> = list.split(',').filter(|_| !list.starts_with('=')).map(id).collect();
    let digest = id(list.trim_start_matches('='));
    if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
        let worker = Some(Box::new(WorkerOffer {
            project,
            digest,
            functions: Vec::from_iter(ids),
            version,
        }));
        *capabilities =
            Some(Capabilities { handlers: true, worker, egress, ..Capabilities::default() });
    }
    Some(join)
}

#[test]
fn the_quota_of_workers_is_per_project_and_a_lost_one_frees_its_place() {
    let mut world = World::new();
    for n in 0..WORKERS_DEFAULT {
        assert!(world.say(&format!("worker w{n} 1 f")).starts_with("incarnation 1"));
    }
    assert!(world.say("worker late 1 f").starts_with("rejected OverQuota"));
    assert_eq!(world.say("worker w0 1 =f"), "incarnation 1");
    world.say("lose worker/1/w1 1");
    assert!(world.say("worker late 1 f").starts_with("incarnation 1"));
    world.say("in other");
    world.say("project");
    assert!(world.say("worker w0 1 f").starts_with("incarnation 1"));
}

#[test]
fn waiting_tasks_block_neither_registering_nor_a_deploy() {
    // Version 6 overwrites the newest revision at the limit. Version 7 moves the tasks instead.
    for (version, revision) in [(6, 100), (7, 107)] {
        let mut world = World::empty();
        crate::leftovers::say_all(&mut world, &format!("init {version} | project"));
        for n in 0..=REVISIONS_MAX + 5 {
            assert!(world.say(&format!("code f workers config={n}")).starts_with("c1 revision"));
            world.say("submit f a");
        }
        world.say("worker a 1 f");
        world.say("place t1@worker/1/a/1");
        let task = TaskId(world.number_of("t1"));
        let job = read_work::job(world.engine.kv(), task).unwrap().unwrap();
        assert_eq!(&*job.program.config, "105");
        assert_eq!(world.say("code f"), format!("c1 revision {revision}"));
        world.assert_invariants("after the deploy");
    }
}

#[test]
fn the_pools_of_the_cluster_do_not_count_workers_or_their_tasks() {
    let mut world = World::new();
    for line in ["join r 2", "pool default p=1 within 1s memory 64", "code f workers"] {
        assert!(!world.say(line).starts_with("rejected"), "{line}");
    }
    let pools = |world: &World| {
        let rows = world.engine.kv();
        (read_pools::pools(rows, world.now()).unwrap(), read_pools::standings(rows).unwrap())
    };
    let before = pools(&world);
    for line in [
        "worker a 9 f",
        "worker b 9 f own",
        "submit f a b c",
        "place t1@worker/1/a/1",
        "put q worker=f",
        "post q x",
        "at 5s tick",
    ] {
        assert!(!world.say(line).starts_with("rejected"), "{line}");
    }
    assert_eq!(pools(&world), before);
    let demand = |project| read_demand::of_workers(world.engine.kv(), project, None, world.now());
    let own = demand(1).unwrap()[&PoolName::new("default")];
    assert_eq!((own.running, own.startable), (1, 3));
    assert!(demand(2).unwrap().is_empty());
}

#[test]
fn an_application_keeps_its_newest_registrations_once_each() {
    let mut world = World::new();
    for n in (0..70).chain([10]) {
        world.say(&format!("lock shop a 10s registration=r{n}"));
    }
    let all = read_applications::list(world.engine.kv(), &world.project).unwrap();
    let kept = &all[0].row.registrations;
    assert_eq!((kept.len(), &*kept[0], &*kept[63]), (APPLICATION_REGISTRATIONS_MAX, "r6", "r10"));
}
