//! The priority index at sizes beyond one window read, and the ranges that its reads scan.
//! Its rules are in `transcripts/priorities.txt`.

use std::io;
use std::ops::ControlFlow;
use std::sync::Mutex;

use bessemer_engine::{read, read_stats};
use bessemer_model::{Millis, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::world::World;

#[test]
fn a_backlog_drains_by_priority_with_warm_and_cold_windows() {
    for is_cold in [false, true] {
        let mut world = World::new();
        for _ in 0..6 {
            world.say("post q d!pri=2147483648*100");
            world.say("post q c!pri=65536*50 b*25 a!pri=0*25");
        }
        let mut bodies = String::new();
        for _ in 0..12 {
            if is_cold {
                world.restart();
            }
            let reserved = world.say("reserve q 100 delete");
            bodies.extend(reserved.split(", ").map(|message| message.split(' ').nth(1).unwrap()));
        }
        let expected = [("a", 150), ("b", 150), ("c", 300), ("d", 600)];
        assert_eq!(bodies, expected.map(|(body, count)| body.repeat(count)).concat());
        assert_eq!(world.say("states q"), "empty");
    }
}

/// Records the part of an index that each scan passes over.
struct Scans<'a> {
    rows: &'a dyn KvRead,
    passed: Mutex<Vec<std::ops::Range<Vec<u8>>>>,
}

impl KvRead for Scans<'_> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let mut end = to.to_vec();
        self.rows.scan(table, from, to, &mut |key, value| {
            let flow = each(key, value);
            if flow.is_break() {
                end = key.to_vec();
            }
            flow
        })?;
        if table == Table::Index {
            self.passed.lock().unwrap().push(from.to_vec()..end);
        }
        Ok(())
    }
}

/// In RocksDB, a scan steps over a tombstone for each deleted key in its range.
#[test]
fn reads_skip_the_consumed_part_of_every_priority() {
    let index_keys = |world: &World| -> Vec<Vec<u8>> {
        let rows = world.engine.kv().dump().into_iter();
        rows.filter(|(table, ..)| *table == Table::Index).map(|(_, key, _)| key).collect()
    };
    let (mut world, mut posted) = (World::new(), Vec::new());
    for priority in [9000, 500, 7] {
        world.say(&format!("post q a!pri={priority}*10"));
        posted.extend(index_keys(&world));
        world.say("reserve q 8 delete");
    }
    let live = index_keys(&world);
    posted.retain(|key| !live.contains(key));
    assert_eq!(posted.len(), 24);

    let scans = Scans { rows: world.engine.kv(), passed: Mutex::default() };
    let (project, queue) = (&world.project, QueueName::new("q"));
    assert_eq!(read::peek(&scans, project, &queue, 100).unwrap().unwrap().len(), 6);
    assert_eq!(read::count_ready(&scans, project, &queue, 100).unwrap(), Ok(6));
    read_stats::queue(&scans, project, &queue, Millis(0)).unwrap();
    for range in scans.passed.into_inner().unwrap() {
        assert!(!posted.iter().any(|key| range.contains(key)), "{range:?}");
    }
}
