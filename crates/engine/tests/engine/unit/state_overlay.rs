//! Unit tests of `src/state/overlay.rs`.

use bessemer_engine::internals::state::decoded::Visibility;
use bessemer_engine::internals::state::overlay::*;
use bessemer_engine::internals::tables::usage::WorkUsage;
use bessemer_seam::kv::Kv;
use bessemer_seam::kv::{KvRead, Table, Write, WriteBatch};
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_seam::kv_suite::collect;

fn below(keys: &[&str]) -> MemoryKv {
    let kv = MemoryKv::new();
    let mut batch = WriteBatch::default();
    for key in keys {
        batch.put(Table::Row, *key, "below");
    }
    kv.write(batch).unwrap();
    kv
}

fn keys(overlay: &Overlay) -> String {
    let pairs = collect(overlay, Table::Row, b"", b"~");
    pairs.iter().map(|(key, _)| String::from_utf8_lossy(key).into_owned()).collect()
}

#[test]
fn a_scan_merges_both_and_hides_the_deleted() {
    let mut overlay = Overlay::new(Box::new(below(&["b", "d", "f"])));
    for key in ["a", "c", "d", "g"] {
        overlay.put(Table::Row, key, "over".into());
    }
    overlay.delete(Table::Row, "b");
    overlay.delete(Table::Row, "h");
    assert_eq!(keys(&overlay), "acdfg");
    assert_eq!(overlay.get(Table::Row, b"d").unwrap().as_deref(), Some(&b"over"[..]));
    assert_eq!(overlay.list(Table::Row, b"b", b"g", 2).unwrap().len(), 2);
    assert_eq!(overlay.list(Table::Row, b"b", b"g", 9).unwrap().len(), 3);
}

#[test]
fn a_decoded_row_is_read_like_its_bytes_until_it_is_replaced_or_rolled_back() {
    let usage = |codes| WorkUsage { codes, ..WorkUsage::default() };
    let mut overlay = Overlay::new(Box::new(below(&["b", "d", "f"])));
    for key in ["a", "d", "e", "g", "h"] {
        overlay.save(key.as_bytes(), usage(1), Visibility::All);
    }
    overlay.save(b"c", usage(2), Visibility::Typed);
    overlay.delete(Table::Row, "h");
    overlay.put(Table::Row, "e", "bytes".into());
    assert_eq!(keys(&overlay), "abdefg");
    let all = overlay.list(Table::Row, b"a", b"z", 4).unwrap();
    let values = Vec::from_iter(all.into_iter().map(|(_, value)| value));
    assert_eq!(values, [usage(1).encode(), "below".into(), usage(1).encode(), "bytes".into()]);
    assert_eq!(overlay.get(Table::Row, b"g").unwrap(), Some(usage(1).encode()));
    assert_eq!(overlay.get(Table::Index, b"g").unwrap(), None);
    assert_eq!(
        (overlay.get(Table::Row, b"c").unwrap(), overlay.saved(b"c")),
        (None, Some(&usage(2)))
    );
    overlay.mark();
    overlay.save(b"a", usage(3), Visibility::All);
    overlay.save(b"i", usage(3), Visibility::All);
    overlay.rollback();
    assert_eq!(keys(&overlay), "abcdefg");
    assert_eq!(overlay.get(Table::Row, b"a").unwrap(), Some(usage(1).encode()));
}

#[test]
fn what_lives_and_dies_between_commits_is_never_written() {
    let mut overlay = Overlay::new(Box::new(below(&["b"])));
    overlay.insert(Table::Row, "a", "1".into());
    overlay.put(Table::Row, "a", "2".into());
    overlay.delete(Table::Row, "a");
    overlay.insert(Table::Body, "a", "1".into());
    overlay.delete_once(Table::Body, "a");
    overlay.delete(Table::Row, "b");
    overlay.insert(Table::Row, "b", "again".into());
    overlay.delete(Table::Row, "b");
    assert_eq!(overlay.pending_bytes(), PENDING_BYTES);
    let batch = overlay.take();
    assert_eq!(batch.writes, [Write::Delete { table: Table::Row, key: b"b".to_vec() }]);
}

#[test]
fn a_rollback_gives_back_the_overlay_at_the_mark() {
    let mut overlay = Overlay::new(Box::new(below(&["b", "c"])));
    overlay.insert(Table::Row, "a", "1".into());
    overlay.delete(Table::Row, "b");
    let (before, before_bytes) = (overlay.rows.clone(), overlay.pending_bytes());
    overlay.mark();
    overlay.delete(Table::Row, "a");
    overlay.put(Table::Row, "b", "2".into());
    overlay.insert(Table::Row, "d", "2".into());
    overlay.delete(Table::Row, "d");
    overlay.delete(Table::Row, "c");
    assert_eq!(keys(&overlay), "b");
    overlay.rollback();
    assert_eq!((&overlay.rows, overlay.pending_bytes()), (&before, before_bytes));
    assert_eq!(keys(&overlay), "ac");
}
