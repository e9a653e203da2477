//! The pause of a stopped state, and what a runner's row records for `runner list`.

use bessemer_engine::{pause_stopped, read_work};
use bessemer_model::{ClusterVersion, Millis};
use bessemer_seam::kv_memory::MemoryKv;

use crate::world::World;

fn at_version_1() -> World {
    let mut world = World::empty();
    for line in ["init 1", "project", "code hello", "submit hello a", "join a 1"] {
        world.say(line);
    }
    world
}

#[test]
fn a_stopped_state_is_paused_and_raised_to_the_version_that_can_resume_it() {
    let mut world = at_version_1();
    pause_stopped(world.engine.kv(), false, false).unwrap();
    world.restart();
    assert_eq!(world.engine.applied().cluster.version, ClusterVersion::V1);

    pause_stopped(world.engine.kv(), true, false).unwrap();
    world.restart();
    let cluster = world.engine.applied().cluster;
    assert_eq!(cluster.version, ClusterVersion::V2);
    assert!(cluster.tasks_paused && !cluster.pushes_paused);
    assert_eq!(world.say("place t1@a/1"), "no");

    pause_stopped(world.engine.kv(), false, true).unwrap();
    world.restart();
    let cluster = world.engine.applied().cluster;
    assert!(cluster.tasks_paused && cluster.pushes_paused);
    world.say("resume-cluster tasks");
    assert_eq!(world.say("place t1@a/1"), "attempt 1 | for a");
}

#[test]
fn an_empty_state_cannot_be_paused() {
    let kv = MemoryKv::new();
    assert!(pause_stopped(&kv, true, true).is_err());
    assert!(kv.dump().is_empty());
}

#[test]
fn the_version_and_time_of_a_join_are_recorded_from_cluster_version_2() {
    let mut world = at_version_1();
    let runner = |world: &World| read_work::runners(world.engine.kv()).unwrap().remove(0);
    assert_eq!(runner(&world).joined_at, None);
    world.say("upgrade 2");
    world.say("at 7s running-version a 1.2.3");
    let runner = runner(&world);
    assert_eq!(runner.joined_at, Some(Millis::from_secs(7)));
    assert_eq!(&*runner.capabilities.unwrap().version, "1.2.3");
}
