//! Unit tests of `src/task/backoff.rs`.

use std::collections::BTreeSet;

use bessemer_engine::internals::task::backoff::*;
use bessemer_model::Millis;
use bessemer_model::limits::DELAY_MAX;

#[test]
fn backoff_doubles_and_stays_spread_at_its_limit() {
    let delays = |first, max, step| -> BTreeSet<u64> {
        (0..500).map(|seed| jittered(Millis(first), Millis(max), step, seed).0).collect()
    };
    for (step, range) in [(0, 4..=8), (1, 8..=16), (2, 15..=30), (u32::MAX, 15..=30)] {
        assert_eq!(delays(4, 30, step), range.collect(), "step {step}");
    }
    assert_eq!(delays(0, 1_002, 0), [1_000, 1_001, 1_002].into());
    assert_eq!(delays(0, 7, 3), [7].into());
    assert_eq!(delays(DELAY_MAX.0, DELAY_MAX.0, 99), [DELAY_MAX.0].into());
}
