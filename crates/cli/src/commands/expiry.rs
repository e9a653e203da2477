//! The option `--expires` of commands that create a token or an access key.

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

#[derive(Debug, clap::Args)]
pub struct Expiry {
    /// When it expires: a duration such as 90d, 12h or 30m, a date (at 00:00 UTC), or a time
    /// such as 2030-01-31T12:00:00Z. A plain number is seconds. Default: never.
    #[arg(long, value_name = "WHEN", value_parser = from_now)]
    expires: Option<u64>,
}

impl Expiry {
    /// Milliseconds since the Unix epoch.
    pub fn at_ms(&self) -> Option<u64> {
        self.expires
    }
}

fn from_now(text: &str) -> Result<u64, &'static str> {
    let now = Timestamp::try_from(std::time::SystemTime::now());
    parse(text, now.map_err(|_| "this machine's clock is out of range")?)
}

/// A number without a unit counts seconds.
fn parse(text: &str, now: Timestamp) -> Result<u64, &'static str> {
    let text = text.trim();
    let after =
        |span: Span| Some(now.to_zoned_datetime(TimeZone::UTC).checked_add(span).ok()?.timestamp());
    let at = if let Ok(seconds) = text.parse::<i64>() {
        Span::new().try_seconds(seconds).ok().and_then(after)
    } else if let Ok(span) = text.parse() {
        after(span)
    } else if let Ok(at) = text.parse() {
        Some(at)
    } else {
        // A longer text would be a time without an offset, of which only the date is parsed.
        let date = text.parse::<Date>().ok().filter(|_| text.len() <= "2030-01-31".len());
        date.and_then(|date| date.in_tz("UTC").ok()).map(|at| at.timestamp())
    };
    let at =
        at.ok_or("expected a duration such as 90d or 12h, a date, or a time with an offset")?;
    if at <= now {
        return Err("the token would already have expired");
    }
    Ok(at.as_millisecond().unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_dates_and_times_are_understood() {
        let now: Timestamp = "2027-01-31T00:00:00Z".parse().unwrap();
        let seconds = |text| parse(text, now).map(|at| (at - now.as_millisecond() as u64) / 1000);
        for (text, expected) in [
            ("90", 90),
            ("2s", 2),
            ("30m", 1_800),
            ("1h30m", 5_400),
            (" 90d ", 90 * 86_400),
            ("2 weeks", 14 * 86_400),
            ("1y", 365 * 86_400),
            ("PT1H", 3_600),
            ("2027-02-01", 86_400),
            ("2027-01-31T02:00:00+01:00", 3_600),
        ] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for bad in ["", "soon", "0", "-1h", "1h ago", "2020-01-01", "2030-01-01T10:00", "99999y"] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
    }
}
