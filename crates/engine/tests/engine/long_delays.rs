//! Tasks that are delayed for months do not keep their revisions.

use bessemer_engine::read_work;
use bessemer_model::TaskId;
use bessemer_model::limits::REVISIONS_MAX;

use crate::leftovers::say_all;
use crate::world::World;

#[test]
fn long_delays_block_no_upload_and_run_the_newest_revision() {
    let mut world = World::new();
    say_all(&mut world, "code job | submit job a+7d b | cancel t2 | again t2 after 8d");
    for _ in 0..=REVISIONS_MAX {
        say_all(&mut world, "code job | submit job c+366d");
    }
    // The revisions of t4 and t5 are gone.
    say_all(&mut world, "cancel t4 | again t4 | again t2 after 9d | drop-code c1");
    world.assert_invariants("while delayed");
    say_all(&mut world, "at 366d tick");
    world.assert_invariants("when due");
    for (task, revision) in [("t1", 1), ("t3", REVISIONS_MAX + 2), ("t5", REVISIONS_MAX + 2)] {
        let job = read_work::job(world.engine.kv(), TaskId(world.number_of(task))).unwrap();
        assert_eq!(job.unwrap().revision, revision, "{task}");
    }
}
