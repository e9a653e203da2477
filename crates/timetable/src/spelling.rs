//! Cron expressions as users write them, converted to the form that is stored.
//!
//! Not here: stored expressions. They are read as they are, so a stricter rule here never stops an
//! existing schedule.
//! Invariant: every release can plan the result, so it needs no cluster version.

use bessemer_model::Millis;
use bessemer_model::work::Timetable;
use jiff::{Span, SpanRelativeTo, Unit};

use crate::Unreadable;

/// The time zone of an expression that names none.
const UTC: &str = "UTC";

/// The fields in order: name, number of distinct values, and highest value.
const FIELDS: [(&str, u64, u8); 5] = [
    ("minute", 60, 59),
    ("hour", 24, 23),
    ("day of the month", 31, 31),
    ("month", 12, 12),
    ("day of the week", 7, 6),
];

/// Converts an expression and its time zone, which may be empty.
///
/// Accepts a leading `CRON_TZ=` or `TZ=`, `@midnight`, `@every DURATION`, and steps without an end
/// such as `0/15`. Refuses a step that exceeds its field, which would not run at that interval.
/// Other errors are left to `Cron::read`.
pub fn parse(expression: &str, time_zone: &str) -> Result<Timetable, Unreadable> {
    let refuse = |why: String| Unreadable::Expression { expression: expression.into(), why };
    let (own_zone, rest) = split_time_zone(expression);
    let time_zone = match (own_zone, time_zone) {
        (None, "") => UTC,
        (None, zone) | (Some(zone), "") => zone,
        (Some(own), given) if own.eq_ignore_ascii_case(given) => given,
        (Some(own), given) => {
            return Err(refuse(format!(
                "it names {own}, but time_zone is {given}; set only one zone"
            )));
        }
    };
    let cron = |expression: &str| Timetable::Cron {
        expression: expression.into(),
        time_zone: time_zone.into(),
    };
    let words: Vec<&str> = rest.split_whitespace().collect();
    let is = |word: &str, name: &str| word.eq_ignore_ascii_case(name);
    match words[..] {
        [word] if is(word, "@midnight") => Ok(cron("@daily")),
        [word] if is(word, "@reboot") => {
            Err(refuse("a cluster has no boot time; omit cron to run once".into()))
        }
        [word, ref duration @ ..] if is(word, "@every") => {
            let why = "@every needs a duration such as 5m or 1h30m; or use every_ms";
            interval(&duration.join(" ")).map(Timetable::Every).ok_or_else(|| refuse(why.into()))
        }
        [_, _, _, _, _] => {
            let fields = words.iter().zip(FIELDS).map(|(text, field)| with_ranges(text, field));
            let fields = fields.collect::<Result<Vec<String>, String>>().map_err(refuse)?;
            Ok(if fields == words { cron(rest) } else { cron(&fields.join(" ")) })
        }
        _ => Ok(cron(rest)),
    }
}

/// The zone of a leading `CRON_TZ=` or `TZ=`, and the expression without it.
fn split_time_zone(expression: &str) -> (Option<&str>, &str) {
    let assignment = expression.trim_start().split_once(char::is_whitespace);
    let zone = assignment.and_then(|(first, rest)| {
        let zone = first.strip_prefix("CRON_TZ=").or(first.strip_prefix("TZ="))?;
        Some((Some(zone.trim_matches(['"', '\''])), rest.trim()))
    });
    zone.unwrap_or((None, expression))
}

fn interval(text: &str) -> Option<Millis> {
    let span: Span = text.parse().ok()?;
    let ms = span.total((Unit::Millisecond, SpanRelativeTo::days_are_24_hours())).ok()?;
    (ms > 0.0).then_some(Millis(ms as u64))
}

/// One field, with an explicit range before each step.
fn with_ranges(text: &str, (name, size, last): (&str, u64, u8)) -> Result<String, String> {
    let item = |item: &str| {
        let Some((from, step)) = item.split_once('/') else { return Ok(item.to_owned()) };
        if step.parse::<u64>().is_ok_and(|step| step > size) {
            return Err(format!(
                "the step {step} is larger than the {name} field, so it would not run at that \
                 interval; use every_ms (--every-secs) instead"
            ));
        }
        Ok(match from {
            "" => format!("*/{step}"),
            _ if from.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
                format!("{from}-{last}/{step}")
            }
            _ => item.to_owned(),
        })
    };
    Ok(text.split(',').map(item).collect::<Result<Vec<String>, String>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cron;

    /// The stored form, which must be readable.
    fn stored(expression: &str, time_zone: &str) -> String {
        match parse(expression, time_zone) {
            Ok(Timetable::Cron { expression, time_zone }) => {
                assert!(Cron::read(&expression, &time_zone).is_ok(), "{expression}");
                format!("{expression} in {time_zone}")
            }
            Ok(other) => format!("{other:?}"),
            Err(why) => why.to_string(),
        }
    }

    #[test]
    fn common_spellings_are_converted() {
        for (given, expected) in [
            ("30  3 * * mon-fri", "30  3 * * mon-fri in UTC"),
            ("5/20 * * * *", "5-59/20 * * * * in UTC"),
            ("0,7/30 1/6 2/10 FEB/3 MON/2", "0,7-59/30 1-23/6 2-31/10 FEB-12/3 MON-6/2 in UTC"),
            ("/10 * * * ?", "*/10 * * * ? in UTC"),
            ("*/60 */24 * * *", "*/60 */24 * * * in UTC"),
            ("@Midnight", "@daily in UTC"),
            ("@annually", "@annually in UTC"),
            ("CRON_TZ=America/Lima 0 6 * * *", "0 6 * * * in America/Lima"),
            ("TZ=\"Europe/Oslo\" @midnight", "@daily in Europe/Oslo"),
        ] {
            assert_eq!(stored(given, ""), expected);
        }
        assert_eq!(stored("TZ=utc 0 6 * * *", "UTC"), "0 6 * * * in UTC");
    }

    #[test]
    fn every_is_an_interval() {
        for (given, seconds) in
            [("@every 90s", 90), ("@every 1h30m", 5_400), ("@EVERY 2d", 172_800)]
        {
            assert_eq!(parse(given, ""), Ok(Timetable::Every(Millis::from_secs(seconds))));
        }
    }

    #[test]
    fn what_would_run_at_other_times_is_refused_with_the_form_to_use() {
        for given in
            ["*/120 * * * *", "0 */36 * * *", "0 0 1/45 * *", "0 0 * * */14", "1,2-9/61 * * * *"]
        {
            assert!(stored(given, "").contains("use every_ms"), "{given}");
        }
        for given in ["@every", "@every soon", "@every -5m", "@every 1 month"] {
            assert!(stored(given, "").contains("use every_ms"), "{given}");
        }
        assert!(stored("TZ=Asia/Seoul 0 6 * * *", "UTC").contains("only one zone"));
        assert!(stored("@reboot", "").contains("run once"));
    }
}
