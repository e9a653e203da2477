//! Reads `Retry-After` in any spelling that has one meaning.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_model::Millis;
use bessemer_model::limits::RETRY_AFTER_MAX;
use chrono::DateTime;
use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};

/// A number this close to the current Unix time is a time, not a wait of decades.
const UNIX_TIME_DISTANCE_MAX: Duration = Duration::from_secs(86_400);

/// The wait, rounded up to whole seconds. A date counts from the response's own `Date`, so that
/// clocks need not agree.
pub(crate) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Millis> {
    let values = |name| {
        let texts = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        texts.map(|text| text.trim_matches([' ', '\t', '"', ';']))
    };
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let sent = || values(DATE).find_map(date).unwrap_or(now);
    let wait = values(RETRY_AFTER).find_map(|value| match repeated_duration(value) {
        Some(wait) if wait.abs_diff(sent()) > UNIX_TIME_DISTANCE_MAX => Some(wait),
        time => Some(time.or_else(|| date(value))?.saturating_sub(sent())),
    })?;
    let seconds = wait.as_secs().saturating_add(u64::from(wait.subsec_nanos() > 0));
    Some(Millis(seconds.saturating_mul(1000)).min(RETRY_AFTER_MAX))
}

/// A proxy joins repeated headers with commas.
fn repeated_duration(text: &str) -> Option<Duration> {
    let mut all = text.split(',').map(duration);
    let first = all.next()??;
    all.all(|other| other == Some(first)).then_some(first)
}

fn duration(text: &str) -> Option<Duration> {
    let text = text.trim().to_ascii_lowercase();
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit_s = match &text[number.len()..] {
        "ms" => 0.001,
        "" | "s" | "sec" | "secs" | "second" | "seconds" => 1.0,
        "m" | "min" | "mins" | "minute" | "minutes" => 60.0,
        "h" | "hour" | "hours" => 3600.0,
        _ => return None,
    };
    let count = number.trim().parse::<f64>().ok().filter(|count| *count >= 0.0)?;
    Some(Duration::try_from_secs_f64(count * unit_s).unwrap_or(Duration::MAX))
}

/// An HTTP, RFC 2822 or RFC 3339 date, as the time since the Unix epoch.
fn date(text: &str) -> Option<Duration> {
    if let Ok(time) = httpdate::parse_http_date(text) {
        return time.duration_since(UNIX_EPOCH).ok();
    }
    let text = text.to_ascii_uppercase();
    let without_weekday = text.split_once(',').map_or(&*text, |(_, rest)| rest.trim());
    let time = DateTime::parse_from_rfc2822(&without_weekday.replace("UTC", "GMT"));
    let time = time.or_else(|_| text.parse()).ok()?;
    Some(Duration::from_millis(u64::try_from(time.timestamp_millis()).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait_ms(value: &str, date: &str) -> Option<u64> {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        let headers = [(RETRY_AFTER, value), (DATE, date)];
        let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
        retry_after(&HeaderMap::from_iter(headers), now).map(|wait| wait.0)
    }

    #[test]
    fn a_duration_is_rounded_up_and_limited() {
        for value in ["3", "2.75", "3.0", "+3", "\"3\"", "3s", "3 Seconds", "2500ms", "3, 3"] {
            assert_eq!(wait_ms(value, ""), Some(3_000), "{value}");
        }
        assert_eq!(wait_ms("2 min", ""), Some(120_000));
        assert_eq!(wait_ms(&"9".repeat(400), ""), Some(RETRY_AFTER_MAX.0));
    }

    #[test]
    fn a_date_counts_from_that_of_the_response() {
        for value in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "sun, 6 nov 1994 08:49:37 UTC",
            "Sun, 06 Nov 1994 09:49:37 +0100",
            "1994-11-06T08:49:36.500Z",
            "1994-11-06 09:49:37 +0100",
            "784111777",
        ] {
            assert_eq!(wait_ms(value, ""), Some(37_000), "{value}");
            assert_eq!(wait_ms(value, "Sun, 06 Nov 1994 08:49:30 GMT"), Some(7_000), "{value}");
        }
        assert_eq!(wait_ms("Sat, 05 Nov 1994 08:49:37 GMT", ""), Some(0));
    }

    #[test]
    fn an_ambiguous_value_is_ignored() {
        for value in ["", "-1", "soon", "NaN", "inf", "1,500", "3, 4", "1994-11-06T08:49:37"] {
            assert_eq!(wait_ms(value, ""), None, "{value}");
        }
    }
}
