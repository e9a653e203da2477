//! A task that uses no feature of cluster version 4, such as steps, costs no more rows than before.

use crate::leftovers::say_all;
use crate::world::World;

#[test]
fn a_plain_task_touches_no_more_rows_than_at_version_3() {
    let [old, new] = [3, 4].map(|version| {
        let mut world = World::empty();
        say_all(&mut world, &format!("init {version} | project | code job | join a 1"));
        say_all(&mut world, "submit job x | place t1@a/1 | report t1.1@a/1 complete");
        let before = world.engine.rows_touched();
        say_all(&mut world, "submit job x | place t2@a/1 | report t2.1@a/1 complete");
        world.engine.rows_touched() - before
    });
    assert!(0 < new && new <= old, "{new} rows, and {old} at version 3");
}
