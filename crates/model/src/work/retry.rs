//! What a failed worker can ask of its retry.

use crate::limits::DELAY_MAX;
use crate::units::Millis;

/// Counts only for a task that fails or times out. Needs cluster version 3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryHint {
    /// The failure is permanent.
    Never,
    /// Replaces the delay of the next retry, if one is left. The engine caps it at `DELAY_MAX`.
    After(Millis),
}

impl RetryHint {
    /// Reads `never`, or seconds with an optional fraction. A time in the past means at once.
    pub fn parse(text: &str) -> Option<RetryHint> {
        if text.eq_ignore_ascii_case("never") {
            return Some(RetryHint::Never);
        }
        let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite())?;
        Some(RetryHint::After(Millis((seconds * 1000.0).round() as u64).min(DELAY_MAX)))
    }

    /// The requested delay, at most `DELAY_MAX`.
    pub fn delay(self) -> Option<Millis> {
        match self {
            RetryHint::Never => None,
            RetryHint::After(delay) => Some(delay.min(DELAY_MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_hint_is_never_or_seconds() {
        assert_eq!(RetryHint::parse("Never"), Some(RetryHint::Never));
        for (text, ms) in [("30", 30_000), ("0.25", 250), ("-1", 0), ("1e300", DELAY_MAX.0)] {
            assert_eq!(RetryHint::parse(text), Some(RetryHint::After(Millis(ms))), "{text}");
        }
        for invalid in ["5m", "nan", "inf", "1 2"] {
            assert_eq!(RetryHint::parse(invalid), None, "{invalid}");
        }
    }
}
