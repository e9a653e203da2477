//! Unit tests of `src/tables/message.rs`.

use bessemer_engine::internals::tables::message::*;
use bessemer_model::{MessageCounts, MessageId, Millis, OrderingKey, Position, Priority, StoreId};

#[test]
fn rows_in_every_state_read_back() {
    let states = [
        MessageState::Ready,
        MessageState::Parked,
        MessageState::Pushing { open: 2 },
        MessageState::Failed,
        MessageState::Buried { number: 3 },
        MessageState::Delayed { until: Millis(1 << 40) },
        MessageState::Reserved { until: Some(Millis(9)), generation: 1 << 47, touch: u16::MAX },
        MessageState::Reserved { until: None, generation: 1, touch: 0 },
    ];
    for state in states {
        for (ordering_key, moved_from) in
            [(None, Some(Position(3))), (Some(OrderingKey::new("k")), None)]
        {
            let row = MessageRow {
                id: MessageId::new(bessemer_model::GroupId(0), 77),
                body_bytes: 1 << 20,
                state,
                reserved_count: u32::MAX,
                expires_at: Millis(1000),
                run: Position(70),
                ordering_key,
                moved_from,
                details: Details {
                    posted_at: Some(Millis(5)),
                    priority: Priority(0),
                    time_to_run: Some(Millis(7)),
                    delay: Millis(8),
                    counts: MessageCounts { timeouts: 1, releases: 2, buries: 3, kicks: u32::MAX },
                    never_expires: true,
                    last_generation: Some(4),
                    received_at: Some(Millis(6)),
                    attempt: Some("a".into()),
                    turn: Some(Turn { number: 2, waits_since: Millis(5) }),
                    ..Details::default()
                },
            };
            assert_eq!(MessageRow::decode(&row.encode()), Ok(row));
        }
    }
}

#[test]
fn parked_keys_of_two_ordering_keys_never_mix() {
    let (short, long) = (OrderingKey::new("a"), OrderingKey::new("aa"));
    let end = parked_key(StoreId(1), &short, Position(u64::MAX));
    assert!(parked_key(StoreId(1), &long, Position(0)) > end);
}
