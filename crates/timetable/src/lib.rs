//! When a cron expression comes true in a time zone.
//!
//! Not here: who asks, and what happens then. Of all this only slots reach the engine: rules of time zones
//! change, and two versions of them would give two states (decision 0019).
//! Invariants: slots ascend, later than the moment after which they were asked for, and at least
//! `SCHEDULE_EVERY_V3_MIN` apart.
//!
//! An expression has five fields: minute, hour, day of the month, month, day of the week. `*`, lists, ranges,
//! steps, names (`MON`, `JAN`), `L` for the last, `W` for the nearest weekday, `#` for the nth. When both days
//! are given, either is enough; with `+` before the day of the week both are needed. `@daily` and the like
//! stand for five fields.
//!
//! Where clocks change, as with cron of old:
//! - A time that does not exist (02:30 of `30 2 * * *`) comes at the first moment that does (03:00). What has
//!   a `*` or a step in its minute or hour leaves it out.
//! - A time that exists twice comes once, the first time. What has a `*` or a step comes both times: a slot
//!   every ten minutes goes on every ten minutes.

pub mod timestamp;

mod spelling;

use std::fmt;

use bessemer_model::Millis;
use bessemer_model::limits::SCHEDULE_EVERY_V3_MIN;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};

pub use spelling::parse;

/// A cron expression in its time zone.
pub struct Cron {
    expression: croner::Cron,
    time_zone: TimeZone,
}

/// Why there is no timetable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unreadable {
    /// Five are needed.
    Fields {
        count: usize,
    },
    Expression {
        expression: String,
        why: String,
    },
    /// By the rules that are built in.
    TimeZone {
        name: String,
    },
    /// It can be read, and there is no such day.
    Never {
        expression: String,
    },
}

impl Cron {
    /// Reads an expression, and the name of a time zone, in any case: `Europe/Berlin`, `UTC`.
    pub fn read(expression: &str, time_zone: &str) -> Result<Cron, Unreadable> {
        let count = expression.split_whitespace().count();
        if count != 5 && !expression.trim_start().starts_with('@') {
            return Err(Unreadable::Fields { count });
        }
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            .build();
        let parsed = parser.parse(expression).map_err(|error| Unreadable::Expression {
            expression: expression.into(),
            why: match error {
                CronError::InvalidPattern(why)
                | CronError::IllegalCharacters(why)
                | CronError::ComponentError(why) => why,
                other => other.to_string(),
            },
        })?;
        let known = TimeZoneDatabase::bundled().get(time_zone);
        let time_zone = known.map_err(|_| Unreadable::TimeZone { name: time_zone.into() })?;
        Ok(Cron { expression: parsed, time_zone })
    }

    /// The first `count` slots after `after`; fewer when the calendar ends.
    ///
    /// About 20 µs a slot; up to 50 ms for an expression that never comes true.
    pub fn slots(&self, after: Millis, count: usize) -> Vec<Millis> {
        let mut slots = Vec::with_capacity(count);
        let Some(mut at) =
            i64::try_from(after.0).ok().and_then(|at| Timestamp::from_millisecond(at).ok())
        else {
            return slots;
        };
        while slots.len() < count {
            let from = at.to_zoned_datetime(self.time_zone.clone());
            let Ok(next) = self.expression.find_next_occurrence(&from, false) else { break };
            at = next.timestamp();
            let slot = Millis(u64::try_from(at.as_millisecond()).unwrap_or_default());
            if slots.last().is_none_or(|last: &Millis| slot >= last.after(SCHEDULE_EVERY_V3_MIN)) {
                slots.push(slot);
            }
        }
        slots
    }
}

/// `at` as a date and time with the offset of `time_zone`. `None` for an unknown zone, or a time
/// beyond the calendar.
pub fn local_time(at: Millis, time_zone: &str) -> Option<String> {
    let at = Timestamp::from_second(i64::try_from(at.0 / 1000).ok()?).ok()?;
    let offset = TimeZoneDatabase::bundled().get(time_zone).ok()?.to_offset(at);
    Some(at.display_with_offset(offset).to_string())
}

/// The first slot at `start` or later.
pub fn first_slot(expression: &str, time_zone: &str, start: Millis) -> Result<Millis, Unreadable> {
    let before = Millis(start.0.saturating_sub(1));
    let first = Cron::read(expression, time_zone)?.slots(before, 1).first().copied();
    first.ok_or_else(|| Unreadable::Never { expression: expression.into() })
}

/// Says what is wrong, and what to write instead.
impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unreadable::Fields { count } => write!(
                f,
                "A cron expression must have 5 fields, not {count}: minute, hour, day of the \
                 month, month, day of the week{}",
                if *count > 5 { ". Omit seconds, the year and any command" } else { "" }
            ),
            Unreadable::Expression { expression, why } => {
                write!(f, "Invalid cron expression \"{expression}\": {why}")
            }
            Unreadable::TimeZone { name } => {
                write!(
                    f,
                    "Unknown time zone \"{name}\"; use an IANA name such as Europe/Berlin or UTC"
                )
            }
            Unreadable::Never { expression } => {
                write!(f, "The cron expression \"{expression}\" never matches any date")
            }
        }
    }
}

impl std::error::Error for Unreadable {}
