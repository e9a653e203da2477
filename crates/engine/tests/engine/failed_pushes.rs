//! A subscriber that stays down, with the default settings of a push queue.

use bessemer_engine::read_push;
use bessemer_model::{Millis, QueueName};
use bessemer_seam::kv::Kv;

use crate::words::message_id;
use crate::world::World;

/// Fails every attempt of one message as soon as it is due. Returns the minutes of the attempts.
fn fail_until_given_up(world: &mut World) -> Vec<u64> {
    world.say("put q subs=a");
    world.say("post q x");
    let (mut minutes, mut due) = (Vec::new(), Some(Millis::ZERO));
    while let Some(at) = due {
        minutes.push(at.0 / 60_000);
        world.say(&format!("at {} dispatch q a", at.0));
        world.say(&format!("dispatch q m1:r{}=500", minutes.len()));
        let (view, id) = (world.engine.kv().view(), message_id(world, "m1"));
        let status = read_push::push_status(&view, &world.project, &QueueName::new("q"), id);
        due = status.unwrap().unwrap()[0].next_try_at;
    }
    minutes
}

#[test]
fn a_push_is_retried_for_three_days_and_then_waits_for_a_redrive() {
    let mut world = World::new();
    let minutes = fail_until_given_up(&mut world);
    assert_eq!(minutes[..9], [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    assert_eq!((minutes.len(), minutes.last()), (78, Some(&(3 * 24 * 60 + 3))));
    assert_eq!(world.say("at 400d redrive q m1>q"), "[Moved] | push q");
    assert_eq!(world.say("dispatch q a"), "m1 x to a r79 x1 | push q");
    world.assert_invariants("after the redrive");
}

#[test]
fn version_5_deletes_it_after_three_minutes() {
    let mut world = World::empty();
    world.say("init 5");
    world.say("project");
    assert_eq!(fail_until_given_up(&mut world), [0, 1, 2, 3]);
    assert_eq!(world.say("get q m1"), "rejected MessageMissing");
}
