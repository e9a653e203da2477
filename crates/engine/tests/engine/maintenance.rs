//! Commands to a stopped state, and what a runner's row records for `runner list`.

use bessemer_engine::read_work;
use bessemer_model::{ClusterCommand, ClusterVersion, Millis};

use crate::world::World;

fn at_version_1() -> World {
    let mut world = World::empty();
    for line in ["init 1", "project", "code hello", "submit hello a", "join a 1"] {
        world.say(line);
    }
    world
}

#[test]
fn a_stopped_state_is_upgraded_and_paused() {
    let mut world = at_version_1();
    world.engine.apply_stopped(ClusterCommand::Upgrade { to: ClusterVersion::V5 }).unwrap();
    world.engine.apply_stopped(ClusterCommand::Pause { tasks: Some(true), pushes: None }).unwrap();
    world.restart();
    let cluster = world.engine.applied().cluster;
    assert_eq!(cluster.version, ClusterVersion::V5);
    assert!(cluster.tasks_paused && !cluster.pushes_paused);
    assert_eq!(world.say("place t1@a/1"), "no");
    world.say("resume-cluster tasks");
    assert_eq!(world.say("place t1@a/1"), "attempt 1 | for a");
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
