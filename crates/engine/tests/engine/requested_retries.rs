//! The limit of the retries that a task can ask for. `causes.txt` has the other rules.

use crate::world::World;

#[test]
fn a_job_without_retries_can_ask_for_100_and_a_manual_retry_starts_over() {
    let mut world = World::new();
    for line in ["code job", "join a 1", "submit job a"] {
        world.say(line);
    }
    let fail = |world: &mut World, task: u32| {
        world.say(&format!("place t{task}@a/1"));
        world.say(&format!("report t{task}.1@a/1 error cause=retryrequested retry=0"));
        world.say(&format!("task t{task}")).contains("again as")
    };
    assert_eq!((1..=200).find(|task| !fail(&mut world, *task)), Some(101));
    assert!(world.say("again t101").starts_with("t102"));
    assert!(fail(&mut world, 102));
    world.assert_invariants("after 102 tries");
}
