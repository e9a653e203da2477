//! The history quotas against a model, and the cost of eviction.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

use bessemer_engine::Engine;
use bessemer_engine::read_work::{self, Page};
use bessemer_model::limits::HISTORY_AGE;
use bessemer_model::{GroupId, LogIndex, Millis};
use bessemer_seam::kv::{EachPair, Kv, KvRead, Table, Write, WriteBatch};
use bessemer_seam::kv_memory::MemoryKv;

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::world::{BOOT, ME, World};

fn world(version: u32) -> World {
    let mut world = World::empty();
    world.recorded = Some(Vec::new());
    say_all(&mut world, &format!("init {version} | project | code job | join a 1"));
    world
}

/// Runs a task with a payload of 10 bytes, and returns its id.
fn run(world: &mut World, fails: bool) -> u64 {
    let answer = world.say("submit job 0123456789");
    let task = answer.split(' ').next().unwrap();
    let end = if fails { "error" } else { "complete" };
    say_all(world, &format!("place {task}@a/1 | report {task}.1@a/1 {end}"));
    world.number_of(task)
}

/// Newest first.
fn kept(world: &World) -> Vec<u64> {
    let (view, all) = (world.engine.kv(), Page::first(usize::MAX));
    let found = read_work::list_tasks(view, &world.project, &|_| true, &all, usize::MAX).unwrap().0;
    let counted = read_work::history(view, &world.project).unwrap();
    assert_eq!((counted.tasks, counted.bytes), (found.len() as u64, 10 * found.len() as u64));
    found.iter().map(|task| task.id.0).collect()
}

/// The newest tasks, and of the older ones the newest failures, up to a quarter of `limit`.
fn model(ran: &[(u64, bool)], limit: usize) -> Vec<u64> {
    let with_recent = |count| {
        let newest = ran.iter().rev();
        let failures = newest.clone().skip(count).filter(|(_, fails)| *fails).take(limit / 4);
        newest.take(count).chain(failures).map(|(id, _)| *id).collect::<Vec<_>>()
    };
    (0..=limit).rev().map(with_recent).find(|tasks| tasks.len() <= limit).unwrap()
}

#[test]
fn the_newest_tasks_and_a_quarter_of_failures_are_kept() {
    for seed in 0..crate::rounds(6, 120) {
        let (mut world, mut chance, mut ran) = (world(2), Chance(seed), Vec::new());
        let (limit, upgrade_at) = (1 + chance.below(24), chance.below(40));
        for round in 0..150 {
            if round == upgrade_at {
                let quota = [format!("history={limit}"), format!("history-bytes={limit}0")];
                say_all(&mut world, &format!("upgrade 3 | quota {}", quota[seed as usize % 2]));
            }
            let fails = chance.one_in([1, 3, 40][(round / 30 + seed) as usize % 3]);
            ran.push((run(&mut world, fails), fails));
            pass(&mut world, Millis(20));
            if round >= upgrade_at {
                assert_eq!(kept(&world), model(&ran, limit as usize), "seed {seed}, round {round}");
            }
        }
        pass(&mut world, HISTORY_AGE);
        assert!(!world.rows().contains(['F', 'G', 'J', 'T']), "seed {seed}: {}", world.rows());
    }
}

#[test]
fn a_lower_quota_and_expiry_delete_in_bounded_steps() {
    let mut world = world(3);
    for _ in 0..500 {
        run(&mut world, false);
    }
    say_all(&mut world, "quota history=250");
    for (seconds, count) in [(0, 500), (1, 400), (2, 300), (3, 250), (4, 250)] {
        say_all(&mut world, &format!("at {seconds}s tick"));
        assert_eq!(kept(&world).len(), count);
        assert_eq!(world.engine.applied().log_time, Millis::from_secs(seconds));
    }
    for count in [50, 0] {
        say_all(&mut world, "at 8d tick");
        assert_eq!(kept(&world).len(), count);
    }
}

/// Counts the deleted index keys that scans pass over, as RocksDB must.
#[derive(Clone)]
struct Tombstones {
    kv: MemoryKv,
    deleted: Arc<Mutex<BTreeSet<Vec<u8>>>>,
    passed_max: Arc<Mutex<usize>>,
}

impl KvRead for Tombstones {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.kv.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        let mut end = to.to_vec();
        self.kv.scan(table, from, to, &mut |key, value| {
            let flow = each(key, value);
            if flow.is_break() {
                end = key.to_vec();
            }
            flow
        })?;
        if table == Table::Index {
            let passed = self.deleted.lock().unwrap().range(from.to_vec()..end).count();
            let mut passed_max = self.passed_max.lock().unwrap();
            *passed_max = passed.max(*passed_max);
        }
        Ok(())
    }
}

impl Kv for Tombstones {
    type View = <MemoryKv as Kv>::View;

    fn view(&self) -> Self::View {
        self.kv.view()
    }

    fn write(&self, batch: WriteBatch) -> io::Result<()> {
        for write in &batch.writes {
            if let Write::Delete { table: Table::Index, key } = write {
                self.deleted.lock().unwrap().insert(key.clone());
            }
        }
        self.kv.write(batch)
    }

    fn flush(&self) -> io::Result<()> {
        self.kv.flush()
    }
}

#[test]
fn eviction_does_not_scan_what_it_has_deleted() {
    let mut world = world(3);
    say_all(&mut world, "quota history=20");
    for round in 0..300 {
        world.set_time(Millis(round / 3));
        run(&mut world, round % 2 == 0);
    }
    let kv =
        Tombstones { kv: MemoryKv::new(), deleted: Arc::default(), passed_max: Arc::default() };
    for (index, entry) in (1..).zip(world.recorded.unwrap()) {
        // Without caches, so that the timers are scanned too.
        let mut engine = Engine::open(kv.clone(), GroupId(0), ME, BOOT).unwrap();
        engine.apply(LogIndex(index), &entry).unwrap();
        engine.commit(&[]).unwrap();
    }
    let passed_max = *kv.passed_max.lock().unwrap();
    assert!((1..10).contains(&passed_max), "{passed_max}");
}
