//! Moments in words. Source: ironworker-v2.md section 1.

use bessemer_model::Millis;
pub(crate) use bessemer_timetable::timestamp::parse;
use chrono::{DateTime, SecondsFormat};

/// "Never", or "not yet".
pub(crate) const NEVER: &str = "0001-01-01T00:00:00Z";

/// In UTC with three digits of fraction: the Java client reads no other but that without any.
pub(crate) fn show(at: Millis) -> String {
    show_as(at, SecondsFormat::Millis)
}

/// In UTC without a fraction, as IronMQ has it.
pub(crate) fn show_seconds(at: Millis) -> String {
    show_as(at, SecondsFormat::Secs)
}

fn show_as(at: Millis, format: SecondsFormat) -> String {
    let time = i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis);
    // What lies beyond the calendar is as good as never.
    time.map_or(NEVER.into(), |time| time.to_rfc3339_opts(format, true))
}

pub(crate) fn show_or_never(at: Option<Millis>) -> String {
    at.map_or(NEVER.into(), show)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_shown_as_the_java_client_reads_them() {
        assert_eq!(show(Millis(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(show(Millis(1_700_000_000_123)), "2023-11-14T22:13:20.123Z");
        assert_eq!(show(Millis(u64::MAX)), NEVER);
    }
}
