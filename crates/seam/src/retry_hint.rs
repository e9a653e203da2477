//! The text in which a worker gives a retry hint. It is parsed before it is replicated.

use bessemer_model::Millis;
use bessemer_model::limits::DELAY_MAX;
use bessemer_model::work::RetryHint;

/// Reads `never`, or seconds with an optional fraction. A time in the past means at once.
pub fn parse(text: &str) -> Option<RetryHint> {
    if text.eq_ignore_ascii_case("never") {
        return Some(RetryHint::Never);
    }
    let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite())?;
    Some(RetryHint::After(Millis((seconds * 1000.0).round() as u64).min(DELAY_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_hint_is_never_or_seconds() {
        assert_eq!(parse("Never"), Some(RetryHint::Never));
        for (text, ms) in [("30", 30_000), ("0.25", 250), ("-1", 0), ("1e300", DELAY_MAX.0)] {
            assert_eq!(parse(text), Some(RetryHint::After(Millis(ms))), "{text}");
        }
        for invalid in ["5m", "nan", "inf", "1 2"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
