//! The demand of pools, compared with what the engine then lets start.

use bessemer_engine::{read_demand, read_pools};
use bessemer_model::{Millis, PoolName};

use crate::leftovers::say_all;
use crate::world::World;

fn world(lines: &str) -> World {
    let mut world = World::new();
    say_all(&mut world, &format!("at 0 code job | {lines}"));
    world
}

/// Running, waiting and startable tasks.
fn demand(world: &World, pool: &str, now: Millis) -> [u64; 3] {
    let (view, pool) = (world.engine.kv(), PoolName::new(pool));
    let demand = read_demand::of_pool(view, &pool, now).unwrap();
    let listed = read_pools::pools(view, now).unwrap().remove(&pool).unwrap_or_default();
    assert_eq!(listed.demand, demand);
    [demand.running, demand.waiting, demand.startable]
}

#[test]
fn a_first_runner_starts_exactly_what_was_startable() {
    for (lines, tasks, waiting, startable) in [
        ("submit job x*5 x+9s x/gpu", 7, 5, 5),
        ("submit job x*5 | pause c1", 5, 0, 0),
        ("submit job x*5 | pool default only:other", 5, 5, 0),
        ("code job max=2 | submit job x*5", 5, 5, 2),
        ("share 3 | code two | submit job x*2 | submit two x*2", 4, 4, 3),
        ("limits c1 rate=1/m:3 | submit job x*5", 5, 5, 3),
        ("submit job x@a*3 x@b x", 5, 5, 5),
        ("limits c1 per-key=2 | submit job x@a*3 x!high@a x@b x", 6, 6, 4),
        ("limits c1 per-key=2 | submit job x@a x/gpu@a*2 x@b*3", 6, 4, 3),
        ("limits c1 key-rate=1/m:2 | submit job x@a*5 x@b", 6, 6, 3),
        ("put q worker=job | post q x*7 x+9s", 0, 7, 7),
        ("put q worker=job+3 | post q x*7", 0, 3, 3),
        ("put q worker=job | post q a@k b@k c@k d@l", 0, 2, 2),
        ("put q worker=job | post q x | pause-queue q 10s", 0, 0, 0),
        ("put q worker=job | post q x | pause c1", 0, 0, 0),
        ("put q worker=job | post q x | drop-code c1", 0, 0, 0),
        ("code job max=3 | put q worker=job | post q x*2 | submit job x*2", 2, 4, 3),
    ] {
        let mut world = world(lines);
        assert_eq!(demand(&world, "default", Millis::ZERO), [0, waiting, startable], "{lines}");
        say_all(&mut world, "join r 99 default other");
        (1..=tasks).for_each(|task| say_all(&mut world, &format!("place t{task}@r/1")));
        (0..9).for_each(|_| say_all(&mut world, "work q@r/1"));
        let after = demand(&world, "default", Millis::ZERO);
        assert_eq!(after, [startable, waiting - startable, 0], "{lines}");
        assert_eq!(demand(&world, "other", Millis::ZERO), [0; 3], "{lines}");
    }
}

#[test]
fn a_rate_refills_without_log_entries() {
    let world = world("limits c1 rate=1/m:2 | submit job x*9 | join r 2 | place t1@r/1 t2@r/1");
    let start = world.engine.applied().log_time;
    for (secs, startable) in [(30, 0), (61, 1), (3_600, 2)] {
        let now = start.after(Millis::from_secs(secs));
        assert_eq!(demand(&world, "default", now), [2, 7, startable]);
    }
}

#[test]
fn other_pools_hide_no_demand_and_their_list_is_bounded() {
    let mut world = world("code job max=2 | submit job x/the-last*3 | pool the-last");
    for code in 0..8 {
        let tasks: String = (0..20).map(|pool| format!(" x/{code}-{pool}")).collect();
        say_all(&mut world, &format!("code n{code} | submit n{code}{tasks} | submit job{tasks}"));
    }
    assert_eq!(demand(&world, "the-last", Millis::ZERO), [0, 3, 2]);
    assert_eq!(demand(&world, &"x".repeat(300), Millis::ZERO), [0; 3]);
    assert_eq!(read_pools::pools(world.engine.kv(), Millis::ZERO).unwrap().len(), 101);
}

#[test]
fn native_code_adds_no_demand_to_a_pool_of_another_architecture() {
    let mut world = world("code job cpu=aarch64 | submit job x | put q worker=job | post q x");
    assert_eq!(demand(&world, "default", Millis::ZERO), [0, 2, 2], "scaling from zero");
    for (join, startable) in [("x86_64 a 1", 0), ("aarch64 b 1", 2)] {
        say_all(&mut world, join);
        assert_eq!(demand(&world, "default", Millis::ZERO), [0, 2, startable], "{join}");
    }
}

#[test]
fn a_request_counts_as_the_slots_that_it_leaves_unusable() {
    let slots = |world: &World| {
        read_demand::of_pool(world.engine.kv(), &PoolName::new("default"), Millis::ZERO)
            .unwrap()
            .slots(1)
    };
    // A runner has 8 slots.
    for (request, expected) in [("", 4), ("cpus=0.5", 4), ("cpus=2", 16), ("device=gpu=1", 32)] {
        let mut world =
            world(&format!("code job {request} | submit job x*4 | equipped a cpus=4 gpu=1"));
        assert_eq!(slots(&world), expected, "{request}");
        say_all(&mut world, "place t1@a/1");
        assert_eq!(slots(&world), expected, "{request}, while one runs");
    }
    for request in ["cpus=5", "device=fpga=1", "volumes=media:/data"] {
        let world = world(&format!("code job {request} | submit job x | equipped a cpus=4 gpu=1"));
        assert_eq!(slots(&world), 0, "more such runners would not start {request}");
    }
}
