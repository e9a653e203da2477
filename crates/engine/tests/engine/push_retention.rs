//! The size and the expiry of a project's push statuses.

use bessemer_model::Millis;
use bessemer_model::limits::{PUSH_STATUS_AGE, PUSH_STATUS_BYTES_MIN};
use bessemer_seam::kv::Table;

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::world::World;

/// Its project has the lowest limit. Deliveries fail at once, because the code is missing.
fn world(version: u32) -> World {
    let mut world = World::empty();
    say_all(&mut world, &format!("init {version} | project bytes=2000"));
    for (queue, count) in [("quiet", 1), ("small", 1), ("large", 20), ("other", 20)] {
        let subscribers: Vec<String> = (0..count).map(|n| format!("s{n}>>{:x<99}", "")).collect();
        say_all(&mut world, &format!("put {queue} retries=0 subs={}", subscribers.join(",")));
    }
    world
}

fn finish(world: &mut World, queue: &str, count: u64) {
    say_all(world, &format!("post {queue} x*{count}"));
    while !world.info(queue).starts_with("size 0 ") {
        world.set_time(world.now().after(Millis(200)));
        world.say(&format!("dispatch {queue}"));
    }
    let status = world.say(&format!("status {queue} m{}", world.messages.len()));
    assert!(status.starts_with("s0 Failed"), "{status}");
}

fn status_bytes(world: &World) -> u64 {
    let rows = world.engine.kv().dump().into_iter();
    let statuses = rows.filter(|(table, key, _)| *table == Table::Row && key[0] == b'y');
    statuses.map(|(_, key, value)| (key.len() + value.len()) as u64).sum()
}

fn assert_all_expire(mut world: World) {
    pass(&mut world, PUSH_STATUS_AGE.after(Millis::from_secs(120)));
    assert!(!world.rows().contains(['y', 'Y', 'q', 'T']), "{}", world.rows());
}

#[test]
fn a_project_stays_within_its_limit_at_the_cost_of_its_largest_queues() {
    let mut world = world(3);
    finish(&mut world, "quiet", 1);
    for queue in ["large", "small", "other", "small"] {
        finish(&mut world, queue, 120);
        let bytes = status_bytes(&world);
        assert!((PUSH_STATUS_BYTES_MIN / 2..=PUSH_STATUS_BYTES_MIN).contains(&bytes), "{bytes}");
    }
    assert!(world.say("status quiet m1").starts_with("s0 Failed"));
    assert_all_expire(world);
}

#[test]
fn the_upgrade_limits_the_statuses_of_idle_queues() {
    let mut world = world(2);
    for (queue, count) in [("small", 600), ("small", 600), ("large", 100), ("other", 10)] {
        finish(&mut world, queue, count);
    }
    assert!(status_bytes(&world) > PUSH_STATUS_BYTES_MIN);
    say_all(&mut world, "delete other | upgrade 3");
    pass(&mut world, Millis::from_secs(60));
    assert!((1..=PUSH_STATUS_BYTES_MIN).contains(&status_bytes(&world)));
    assert!(world.say("status small m1200").starts_with("s0 Failed"));
    assert_all_expire(world);
}

#[test]
fn accounting_survives_clears_rollbacks_and_traffic_during_the_upgrade() {
    for seed in 0..crate::rounds(3, 100) {
        let (mut world, mut chance) = (world(2), Chance(seed));
        for step in 0..30 {
            let queue = chance.pick(&["quiet", "small", "large", "other"]);
            if step == 12 {
                say_all(&mut world, "upgrade 3 | post large x*3 | dispatch large");
            }
            match chance.below(10) {
                0 => say_all(&mut world, &format!("post {queue} x | clear {queue}")),
                1 => drop(world.say(&format!("tx delete {queue} ; ack {queue} m0"))),
                2 => pass(&mut world, Millis(PUSH_STATUS_AGE.0 / 2)),
                _ => finish(&mut world, queue, 1 + chance.below(40)),
            }
        }
        world.assert_invariants(&format!("seed {seed}"));
        pass(&mut world, Millis::from_secs(60));
        assert!(status_bytes(&world) <= PUSH_STATUS_BYTES_MIN, "seed {seed}");
        assert_all_expire(world);
    }
}

#[test]
fn messages_that_are_kept_for_an_error_queue_stay_within_the_limit() {
    let stored = |version| {
        let mut world = world(version);
        say_all(&mut world, "put large errors=e | post large x*100");
        while !world.info("e").starts_with("size 100 ") {
            world.set_time(world.now().after(Millis(200)));
            world.say("dispatch large");
        }
        say_all(&mut world, "clear e");
        pass(&mut world, Millis(1));
        assert!(world.say("status large m100").starts_with("s0 Failed"));
        assert!(world.say("get large m1").starts_with("m1 x"));
        world.engine.kv().dump().iter().map(|(_, _, value)| value.len() as u64).sum::<u64>()
    };
    assert!(stored(3) < 2 * PUSH_STATUS_BYTES_MIN && 2 * PUSH_STATUS_BYTES_MIN < stored(2));
}
