//! Unit tests of `src/state/digest.rs`.

use bessemer_engine::internals::state::digest::*;
use bessemer_seam::kv::Table;

fn of(writes: &[(Table, &str, Option<&str>)]) -> u32 {
    let mut digest = Digest::default();
    for (table, key, value) in writes {
        digest.add(*table, key.as_bytes(), value.map(str::as_bytes));
    }
    digest.take()
}

#[test]
fn it_is_the_checksum_of_lengths_key_and_value_however_long() {
    for (key, value) in [(1u32, 1u32), (1, 512), (1, 513), (513, 5), (5000, 5000)] {
        let head = [&[Table::Row as u8][..], &key.to_be_bytes(), &value.to_be_bytes()].concat();
        let (key, value) = ("k".repeat(key as usize), "v".repeat(value as usize));
        let write = [&head, key.as_bytes(), value.as_bytes()].concat();
        for count in [1, 500] {
            let writes = vec![(Table::Row, &*key, Some(&*value)); count];
            assert_eq!(of(&writes), crc32c::crc32c(&write.repeat(count)));
        }
    }
}

#[test]
fn every_part_of_a_write_and_the_order_count() {
    let first = [(Table::Row, "a", Some("1")), (Table::Row, "b", None)];
    assert_eq!(of(&first), of(&first));
    for other in [
        vec![first[1], first[0]],
        vec![first[0]],
        vec![(Table::Index, "a", Some("1")), first[1]],
        vec![(Table::Row, "a1", Some("")), first[1]],
        vec![first[0], (Table::Row, "b", Some(""))],
    ] {
        assert_ne!(of(&first), of(&other), "{other:?}");
    }
}
