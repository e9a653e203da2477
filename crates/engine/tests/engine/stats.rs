//! What statistics cost, and their bounds. Their values are in `transcripts/stats_*.txt`.

use std::io;
use std::ops::ControlFlow;
use std::sync::Mutex;

use bessemer_engine::read_stats;
use bessemer_model::limits::USAGE_CODES_PER_DAY_MAX;
use bessemer_model::stats::StatsRange;
use bessemer_model::{Millis, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::world::World;

fn world_after(lines: &[&str]) -> World {
    let mut world = World::new();
    for line in lines {
        let answer = world.say(line);
        assert!(!answer.starts_with("rejected"), "{line}: {answer}");
    }
    world
}

#[test]
fn history_adds_rows_only_once_per_step() {
    let mut world = world_after(&["at 15s post q a", "reserve q 1 delete"]);
    let mut cost = |time: &str| {
        let before = world.engine.rows_touched();
        world.say(&format!("at {time} post q a"));
        world.say("reserve q 1 delete");
        world.engine.rows_touched() - before
    };
    let within = cost("16s");
    // One sample for the project and one for the queue, in each ring.
    assert_eq!(["30s", "44s", "15m", "901s"].map(cost), [within + 2, within, within + 4, within]);
}

#[test]
fn the_rings_wrap_around() {
    let mut world = World::new();
    for step in 0..400 {
        world.say(&format!("at {}s post q a", step * 15));
    }
    for step in 7..207 {
        world.say(&format!("at {}m post q a", step * 15));
    }
    assert!(world.rows().contains("b 336"), "{}", world.rows());
    let points =
        read_stats::points(world.engine.kv(), &world.project, StatsRange::Day, world.now());
    let points = points.unwrap();
    assert!(points.iter().all(|point| point.activity.posted == 1));
    assert!(points.iter().map(|point| point.messages).eq(505..=600));
}

#[test]
fn names_beyond_the_daily_limit_share_a_usage_row() {
    let mut world = World::new();
    for number in 1..=USAGE_CODES_PER_DAY_MAX + 2 {
        world.say(&format!("code name{number}"));
        world.say(&format!("submit name{number} a"));
        world.say(&format!("cancel t{number}"));
        world.say(&format!("drop-code c{number}"));
    }
    let daily = world.say("daily");
    assert!(daily.starts_with("day 0 : 2 cancelled, day 0 name1: 1 cancelled"), "{daily:.99}");
    assert_eq!(daily.matches("day 0").count() as u64, USAGE_CODES_PER_DAY_MAX + 1);
    world.say("drop-project");
    while world.engine.garbage_left() {
        world.say("sweep");
    }
    assert_eq!(world.rows(), "L 1, n 1");
}

/// Records where each scan of an index starts, and the first key that it finds.
struct Seeks<'a> {
    rows: &'a dyn KvRead,
    seen: Mutex<Vec<[Vec<u8>; 2]>>,
}

impl KvRead for Seeks<'_> {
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
        self.rows.scan(table, from, to, &mut |key, value| {
            if table == Table::Index {
                self.seen.lock().unwrap().push([from.to_vec(), key.to_vec()]);
            }
            each(key, value)
        })
    }
}

/// In RocksDB, a scan that starts earlier steps over a tombstone for each message that has left.
#[test]
fn the_age_is_read_exactly_at_the_first_ready_message() {
    let stories: [&[&str]; 7] = [
        &["post q a*3 b", "reserve q 3 delete"],
        &["post q a~1s*3 b", "at 1s tick"],
        &["post q a b c", "ack q m1"],
        &["post q a b c", "acks q m1 m2"],
        &["put r", "post q a b c", "redrive q m1>r m2>r"],
        &["put q subs=a", "post q a b c", "dispatch q a=2"],
        &["put q subs=a", "post q a~1s*2 b", "dispatch q", "at 1s tick"],
    ];
    for story in stories {
        let world = world_after(story);
        let seeks = Seeks { rows: world.engine.kv(), seen: Mutex::default() };
        let found = read_stats::queue(&seeks, &world.project, &QueueName::new("q"), Millis(5_000));
        assert_eq!(found.unwrap().unwrap().oldest_age, Some(Millis(5_000)), "{story:?}");
        let seen = seeks.seen.into_inner().unwrap();
        assert!(matches!(&seen[..], [[from, first]] if from == first), "{story:?}: {seen:?}");
    }
}
