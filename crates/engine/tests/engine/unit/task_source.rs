//! Unit tests of `src/task/source.rs`.

use bessemer_engine::internals::task::source::*;
use bessemer_model::Millis;

#[test]
fn who_fails_again_and_again_waits_longer() {
    let seconds = |count| delay(Millis::ZERO, count).0 / 1_000;
    assert_eq!([1, 2, 3, 6, 7, 8, u32::MAX].map(seconds), [1, 2, 4, 32, 60, 60, 60]);
    assert_eq!(delay(Millis(5), 9), Millis(5));
}
