//! The invariant check accepts a rich state, and reports each kind of damage to it.

use bessemer_engine::invariants::{Rule, Violation, check};
use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;

use crate::leftovers::say_all;
use crate::world::World;

type Row = (Table, Vec<u8>, Vec<u8>);

const CREATE: &str = "code job | join a 4 | put w worker=job | post w a b | work w@a/1
    submit job a@x b&u c+1h d | cancel t5 | group g >>job with=x job:a job:b
    put q life=7d | post q a b c@k d@k e+1h f!pri=2000 g!id=1 h^color=red | reserve q 1
    put f fifo | post f a@a b@b | receive f 1 for 0
    put s subs=a | post s x y@k z@k | dispatch s a
    call job a ref=r once=o | ref-cancel r | ref-put r a | ref-part s p x | signal t2 go a";

/// Key prefixes of rows that other rows account for.
const DERIVED: [(Table, &[&str], Rule); 19] = [
    (Table::Row, &["S"], Rule::Queues),
    (Table::Index, &["q", "j"], Rule::Queues),
    (Table::Index, &["R", "l"], Rule::MessageIndexes),
    (Table::Row, &["H"], Rule::OrderingKeys),
    (Table::Index, &["K"], Rule::OrderingKeys),
    (Table::Row, &["d"], Rule::Push),
    (Table::Row, &["C"], Rule::Tasks),
    (Table::Index, &["A", "W", "O", "Y", "[", "]"], Rule::Tasks),
    (Table::Row, &["R"], Rule::TaskKeys),
    (Table::Index, &["B", "N"], Rule::TaskKeys),
    (Table::Row, &["!c", "!k"], Rule::Lines),
    (Table::Index, &["!"], Rule::Lines),
    (Table::Row, &["=", "+"], Rule::UniqueTasks),
    (Table::Index, &["%"], Rule::References),
    (Table::Row, &["*n"], Rule::Steps),
    (Table::Row, &["On", "Om"], Rule::TaskGroups),
    (Table::Index, &["gl", "gm"], Rule::TaskGroups),
    (Table::Index, &["@"], Rule::TasksByMessage),
    (Table::Row, &["v"], Rule::Counters),
];

fn rich_world() -> World {
    let mut world = World::new();
    say_all(&mut world, CREATE);
    world.assert_invariants("before the damage");
    world
}

/// Damages each selected row in a copy of its own, and expects a violation of `rule`.
fn assert_detected(
    rows: &[Row],
    select: impl Fn(&Row) -> bool,
    rule: Rule,
    damage: impl Fn(&mut Vec<Row>, usize),
) {
    assert!(rows.iter().any(&select), "no row to damage for {rule:?}");
    for (index, row) in rows.iter().enumerate().filter(|(_, row)| select(row)) {
        let mut damaged = rows.to_vec();
        damage(&mut damaged, index);
        let found: Vec<Violation> = check(&MemoryKv::load(damaged)).unwrap();
        assert!(found.iter().any(|it| it.rule == rule), "{rule:?}, {row:?}: {found:?}");
    }
}

fn under(table: Table, prefix: &'static str) -> impl Fn(&Row) -> bool {
    move |row| row.0 == table && row.1.starts_with(prefix.as_bytes())
}

fn delete(rows: &mut Vec<Row>, index: usize) {
    rows.remove(index);
}

fn add_orphan(rows: &mut Vec<Row>, index: usize) {
    let mut orphan = rows[index].clone();
    orphan.1.push(b'x');
    rows.push(orphan);
}

#[test]
fn missing_and_orphan_rows_are_reported() {
    let rows = rich_world().engine.kv().dump();
    for (table, prefixes, rule) in DERIVED {
        for prefix in prefixes {
            assert_detected(&rows, under(table, prefix), rule, delete);
            assert_detected(&rows, under(table, prefix), rule, add_orphan);
        }
    }
    // A group's payload is optional, so its loss shows in the group's size instead.
    assert_detected(&rows, |row| row.0 == Table::Body && row.2 == b"a", Rule::Bodies, delete);
    for (prefix, rule) in [
        ("M", Rule::Bodies),
        ("J", Rule::Bodies),
        ("%", Rule::Bodies),
        ("#", Rule::Counters),
        ("*j", Rule::Counters),
        ("P", Rule::Queues),
        ("Q", Rule::Queues),
        ("h", Rule::Push),
        ("i", Rule::Timers),
        ("Og", Rule::TaskGroups),
    ] {
        assert_detected(&rows, under(Table::Row, prefix), rule, delete);
    }
}

#[test]
fn missing_timers_are_reported() {
    let rows = rich_world().engine.kv().dump();
    let timers = |kind: u8| move |row: &Row| under(Table::Index, "T")(row) && row.1[9] == kind;
    // Reservation, delay, expiry, task, push, history, group and reference, as in `tables/timer.rs`.
    for kind in [1, 2, 4, 5, 11, 150, 33, 40] {
        assert_detected(&rows, timers(kind), Rule::Timers, delete);
    }
    assert_detected(&rows, timers(20), Rule::Deduplication, delete);
}

#[test]
fn stale_counters_and_wrong_values_are_reported() {
    let mut world = rich_world();
    let before = world.engine.kv().dump();
    say_all(&mut world, "post q a | post s a | dispatch s a | work w@a/1");
    say_all(&mut world, "submit job e@x | add g job:c");
    world.assert_invariants("before the damage");
    let rows = world.engine.kv().dump();
    let stale = |row: &Row| {
        before.iter().find(|old| old.0 == row.0 && old.1 == row.1 && old.2 != row.2).cloned()
    };
    for prefix in ["P", "Q", "h", "c", "w", "N", "K", "Ou"] {
        let has_changed = |row: &Row| under(Table::Row, prefix)(row) && stale(row).is_some();
        assert_detected(&rows, has_changed, Rule::Counters, |rows, index| {
            rows[index] = stale(&rows[index]).unwrap();
        });
    }
    for (prefix, rule) in
        [("H", Rule::OrderingKeys), ("=", Rule::UniqueTasks), ("M", Rule::Encoding)]
    {
        assert_detected(&rows, under(Table::Row, prefix), rule, |rows, index| {
            rows[index].2[0] ^= 0x40
        });
    }
}
