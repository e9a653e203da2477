//! Unit tests of `src/tables/flow.rs`.

use bessemer_engine::internals::codec::bytes::{Reader, Writer};
use bessemer_engine::internals::tables::flow::*;
use bessemer_model::Position;

fn entry(order: u64, position: u64) -> Entry {
    Entry { order, position: Position(position) }
}

#[test]
fn a_flow_reads_back_and_an_unused_one_takes_no_bytes() {
    let used = Flow {
        prioritized: Front { count: 3, first: Some(entry(1 << 31, 9)) },
        delayed: Front::default(),
        buried: Front { count: 1, first: Some(entry(4, 2)) },
        urgent: 2,
        cursors: vec![entry(0, 5), entry(7, 8)],
        burials: 4,
        pauses: 1,
        deduplicated: 6,
        rotation: Rotation::default(),
    };
    for flow in [Flow::default(), used] {
        let mut writer = Writer::default();
        flow.put_field(&mut writer, 7);
        let bytes = writer.finish();
        assert_eq!(bytes.is_empty(), flow == Flow::default());
        assert_eq!(Flow::take_field(&mut Reader::new("flow", &bytes), 7), Ok(flow));
    }
}

#[test]
fn the_stalest_cursor_makes_room_for_a_new_one() {
    let mut flow = Flow::default();
    for priority in 1..=CURSORS_MAX as u64 {
        flow.advance_cursor(entry(priority, 100 - priority));
    }
    flow.advance_cursor(entry(0, 1));
    let priorities: Vec<u64> = flow.cursors.iter().map(|cursor| cursor.order).collect();
    assert_eq!(priorities, (0..CURSORS_MAX as u64).collect::<Vec<_>>());
}
