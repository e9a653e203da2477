//! Unit tests of `src/tables/bucket.rs`.

use bessemer_engine::internals::codec::bytes::{Reader, Writer};
use bessemer_engine::internals::tables::bucket::*;
use bessemer_model::Millis;
use bessemer_model::work::Rate;

const DAY: Millis = Millis(DEBT_MS_MAX);

fn rate(text: &str, burst: u32) -> Rate {
    Rate { burst, ..text.parse().unwrap() }
}

fn charged(rate: Rate, cost: u64) -> Bucket {
    let mut bucket = Bucket::default();
    bucket.charge(rate, cost, Millis::ZERO);
    bucket
}

fn encoded(bucket: Bucket) -> Vec<u8> {
    let mut writer = Writer::default();
    bucket.put(&mut writer);
    writer.finish()
}

#[test]
fn a_cost_above_the_burst_is_paid_off_before_the_next_start() {
    let rate = rate("100/s", 10);
    let bucket = charged(rate, 509);
    assert_eq!(bucket.empty_until(rate, Millis::ZERO), Some(Millis(5_000)));
    assert_eq!(bucket.full_at(rate, Millis::ZERO), Some(Millis(5_090)));
    assert_eq!(bucket.starts_at(Some(rate), Millis(4_999)), 0);
    assert_eq!(bucket.starts_at(Some(rate), Millis(5_000)), 1);
}

#[test]
fn starts_at_the_earliest_time_keep_to_the_rate() {
    let rate: Rate = "2000000/m".parse().unwrap();
    let (mut bucket, mut now, mut total) = (Bucket::default(), Millis::ZERO, 0);
    for cost in [1, 1_800, 90_000, 7].into_iter().cycle().take(400) {
        bucket.charge(rate, cost, now);
        total += cost;
        now = bucket.empty_until(rate, now).unwrap_or(now);
    }
    let allowed = u64::from(rate.burst) + now.0 * 2_000_000 / 60_000;
    // One millisecond refills 34 tokens.
    assert!((total..=total + 35).contains(&allowed), "{total} of {allowed}");
}

#[test]
fn the_last_cost_predicts_the_number_of_starts() {
    let rate = rate("1000/s", 1_000);
    assert_eq!(charged(rate, 1).starts_min(rate), 999);
    assert_eq!(charged(rate, 300).starts_min(rate), 3);
}

#[test]
fn a_debt_lasts_a_day_at_most_and_never_overflows() {
    let (slow, fast) = (rate("1/s", 1), rate("1000000000/s", u32::MAX));
    let limit = Some(DAY.after(Millis(1_000)));
    assert_eq!(charged(slow, u64::MAX).empty_until(slow, Millis::ZERO), limit);
    let mut bucket = charged(fast, u64::MAX);
    assert_eq!(bucket.empty_until(slow, Millis::ZERO), limit);
    let now = bucket.empty_until(fast, Millis::ZERO).unwrap();
    bucket.charge(fast, u64::MAX, now);
    assert!(bucket.empty_until(fast, now).is_some());
}

#[test]
fn a_lowered_burst_is_no_debt() {
    let (mut bucket, wide) = (Bucket::default(), rate("1/s", 100));
    (0..100).for_each(|_| bucket.charge(wide, 1, Millis::ZERO));
    assert_eq!(bucket.empty_until(rate("1/s", 2), Millis::ZERO), Some(Millis(1_000)));
}

#[test]
fn only_a_cost_changes_the_encoding() {
    let (rate, mut older) = (rate("1/s", 1), Writer::default());
    older.var(TOKEN);
    older.var(0);
    assert_eq!(encoded(charged(rate, 1)), older.finish());
    let bytes = encoded(charged(rate, 50));
    assert_eq!(Bucket::take(&mut Reader::new("bucket", &bytes)), Ok(charged(rate, 50)));
}
