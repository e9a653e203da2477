//! Unit tests of `src/state/gaps.rs`.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::end_of;
use bessemer_seam::kv::{EachPair, Kv, KvRead, Table};
use bessemer_seam::kv_memory::MemoryKv;

fn keys(rows: &mut Overlay, prefix: &[u8], limit: usize) -> Vec<Vec<u8>> {
    let pairs = rows.list(Table::Index, prefix, &end_of(prefix), limit).unwrap();
    pairs.into_iter().map(|(key, _)| key).collect()
}

#[test]
fn scans_of_nested_prefixes_match_a_set_through_commits_and_rollbacks() {
    let store = MemoryKv::new();
    let mut rows = Overlay::new(Box::new(store.clone()));
    let (mut model, mut seed) = (BTreeSet::new(), 1u32);
    let mut random = |below: u32| {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        ((seed >> 16) % below) as u8
    };
    for _ in 0..3_000 {
        let before = model.clone();
        rows.mark();
        for _ in 0..8 {
            let key: Vec<u8> = (0..=random(3)).map(|_| random(3)).collect();
            match random(8) {
                0 => {
                    model.insert(key.clone());
                    rows.put(Table::Index, key, Vec::new());
                }
                1..=4 => {
                    model.remove(&key);
                    rows.delete(Table::Index, key);
                }
                _ => {
                    let expected = model.iter().filter(|it| it.starts_with(&key)).take(2);
                    assert_eq!(keys(&mut rows, &key, 2), Vec::from_iter(expected.cloned()));
                }
            }
        }
        if random(3) == 0 {
            rows.rollback();
            model = before;
        } else {
            rows.keep();
        }
        if random(4) == 0 {
            store.write(rows.take()).unwrap();
        }
    }
}

/// An empty store that records where its scans start.
struct Starts(Arc<Mutex<Vec<Vec<u8>>>>);

impl KvRead for Starts {
    fn get(&self, _: Table, _: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn scan(&self, _: Table, from: &[u8], _: &[u8], _: EachPair<'_>) -> io::Result<()> {
        self.0.lock().unwrap().push(from.to_vec());
        Ok(())
    }
}

#[test]
fn the_store_is_not_asked_again_for_the_deleted_front_of_a_list() {
    let starts = Arc::new(Mutex::new(Vec::new()));
    let mut rows = Overlay::new(Box::new(Starts(starts.clone())));
    let all = [b"a1", b"a2", b"a3"];
    for key in all {
        rows.put(Table::Index, key, Vec::new());
    }
    for key in all {
        assert_eq!(keys(&mut rows, b"a", 1), [key]);
        rows.delete(Table::Index, key);
    }
    for _ in 0..3 {
        assert!(keys(&mut rows, b"a", 1).is_empty());
    }
    assert_eq!(*starts.lock().unwrap(), [&b"a"[..], b"a1", b"a2", b"a3"]);
}
