//! Unit tests of `src/tables/stats.rs`.

use bessemer_engine::internals::tables::stats::*;
use bessemer_model::Millis;

#[test]
fn a_rate_fades_over_the_period_after_its_events() {
    let mut recent = LastMinute::default();
    for _ in 0..60 {
        recent.count(Millis(90_000));
    }
    let estimates = [90_000, 120_000, 150_000, 179_999, 180_000, 59_999];
    assert_eq!(estimates.map(|now| recent.estimate(Millis(now))), [60, 60, 30, 1, 0, 0]);
    recent.count(Millis(150_000));
    assert_eq!(recent.estimate(Millis(150_000)), 31);
}
