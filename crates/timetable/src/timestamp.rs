//! Parses timestamps as people and common languages write them.

use bessemer_model::Millis;
use chrono::DateTime;

/// Formats with an offset that common languages print, beside RFC 3339 and RFC 2822. `%#z` also
/// matches `Z`, `+01` and `+0100`.
const FORMATS: [&str; 8] = [
    // ISO 8601, Python, PHP, Java, Ruby, Go and PostgreSQL.
    "%Y-%m-%dT%H:%M:%S%.f %#z",
    "%Y-%m-%d %H:%M:%S%.f %#z",
    "%Y-%m-%dT%H:%M %#z",
    "%Y-%m-%d %H:%M %#z",
    "%Y%m%dT%H%M%S%.f %#z",
    // JavaScript's Date.toString().
    "%a %b %d %Y %H:%M:%S %#z",
    // Java's Date.toString(), and date(1).
    "%a %b %d %H:%M:%S %#z %Y",
    // git.
    "%a %b %d %H:%M:%S %Y %#z",
];

/// Reads a time with an explicit offset, or Unix seconds from 2001 on. `None` for anything else: a
/// time without an offset is ambiguous. A time before 1970 is `Some(None)`: it means "not given".
pub fn parse(text: &str) -> Option<Option<Millis>> {
    let text = text.trim();
    if let Ok(seconds @ 1e9..1e11) = text.parse::<f64>() {
        return Some(Some(Millis((seconds * 1000.0).round() as u64)));
    }
    let standard =
        DateTime::parse_from_rfc3339(text).or_else(|_| DateTime::parse_from_rfc2822(text));
    let time = standard.ok().or_else(|| {
        let plain = without_zone_names(text);
        FORMATS.iter().find_map(|format| DateTime::parse_from_str(&plain, format).ok())
    })?;
    Some(u64::try_from(time.timestamp_millis()).ok().map(Millis))
}

/// Leaves only the numeric offset of a time's zone, and a point before its fraction.
fn without_zone_names(text: &str) -> String {
    // Java's `[Europe/Paris]`, JavaScript's `(CET)`, and Go's monotonic reading.
    let text = text.split(['[', '(']).next().unwrap_or(text);
    let text = text.split(" m=").next().unwrap_or(text);
    let mut words: Vec<&str> = text.split_whitespace().collect();
    // Go repeats the zone after the offset: `+0100 CET`.
    if let [_, _, offset, _] = words[..]
        && offset.starts_with(['+', '-'])
    {
        words.pop();
    }
    let offset = |word| match word {
        "UTC" | "GMT" => "Z",
        word => str::strip_prefix(word, "GMT").or(str::strip_prefix(word, "UTC")).unwrap_or(word),
    };
    words.into_iter().map(offset).collect::<Vec<&str>>().join(" ").replace(',', ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_common_languages_print_them() {
        for text in [
            "2031-03-09T06:30:00Z",
            "2031-03-09T08:30:00+02:00",
            "2031-03-09T08:30:00+0200",
            "2031-03-09T08:30:00.000+02",
            "2031-03-09T08:30:00,000000000+02:00",
            "2031-03-09T08:30+02:00[Europe/Athens]",
            "2031-03-09 08:30:00+02",
            "2031-03-09 01:00:00 -0530",
            "2031-03-09 06:30:00 UTC",
            "2031-03-09 08:30:00 +0200 EET m=+0.000041",
            "20310309T063000Z",
            "Sun, 09 Mar 2031 06:30:00 GMT",
            "Sun, 9 Mar 2031 08:30:00 +0200",
            "Sun Mar 09 2031 08:30:00 GMT+0200 (Eastern European Standard Time)",
            "Sun Mar  9 06:30:00 UTC 2031",
            "Sun Mar 9 08:30:00 2031 +0200",
            "1930804200",
            "1930804200.0",
        ] {
            assert_eq!(parse(text), Some(Some(Millis(1_930_804_200_000))), "{text}");
        }
    }

    #[test]
    fn a_time_without_an_offset_is_not_guessed() {
        for text in [
            "2031-03-09T06:30:00",
            "2031-03-09 06:30",
            "2031-03-09",
            "2031-03-09 06:30:00 CST",
            "20310309",
            "60",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
