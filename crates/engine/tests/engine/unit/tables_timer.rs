//! Unit tests of `src/tables/timer.rs`.

use bessemer_engine::internals::tables::timer::*;
use bessemer_model::{Millis, PackageId, Position, RunnerId, ScheduleId, StoreId, TaskId};

#[test]
fn timers_read_back_and_are_ordered_by_due_then_kind() {
    let (store, position) = (StoreId(u64::MAX), Position(u64::MAX));
    let timers = [
        Timer::Retry { due: Millis(4), number: 1, key: "late".into() },
        Timer::Lapse { due: Millis(5), store, position },
        Timer::Delay { due: Millis(5), store: StoreId(0), position },
        Timer::Retry { due: Millis(5), number: 0, key: "".into() },
        Timer::Expiry { due: Millis(5), store: StoreId(0), first: Position(0) },
        Timer::Task { due: Millis(5), task: TaskId(0) },
        Timer::Ended { due: Millis(5), task: TaskId(0) },
        Timer::Slot { due: Millis(5), schedule: ScheduleId(0) },
        Timer::Package { due: Millis(5), package: PackageId(0) },
        Timer::Runner { due: Millis(5), joins: 0, runner: RunnerId::new("a") },
        Timer::Lapse { due: Millis(256), store: StoreId(0), position: Position(0) },
    ];
    for pair in timers.windows(2) {
        assert!(pair[0].key() < pair[1].key());
    }
    for timer in timers {
        assert!(timer.key() >= from(timer.due()) && timer.key() < end());
        assert_eq!(Timer::decode(&timer.key()), Ok(timer));
    }
}
