//! Values that old clients of IronWorker send in more than one type. Source: ironworker-v2.md 3.1, 5.
//!
//! Invariant: what means "not set" is not set; what cannot be meant is refused.

use std::fmt;

use bessemer_model::Millis;
use bessemer_model::work::Priority;
use serde::de::{Deserialize, Deserializer, Error, Visitor};

use crate::iron::time;
use bessemer_wire_core::http::without_zero_fraction;

/// A whole number, or a text with one. `null` and an empty text are not given.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Number(Option<i64>);

impl Number {
    /// Of a text, as in a query; `None` for what is none.
    pub fn of(text: &str) -> Option<Number> {
        without_zero_fraction(text).parse().ok().map(|number| Number(Some(number)))
    }

    /// What is 0 or less is not given.
    pub fn positive(self) -> Option<u64> {
        self.0.and_then(|number| u64::try_from(number).ok()).filter(|number| *number > 0)
    }

    /// As seconds.
    pub fn seconds(self) -> Option<Millis> {
        self.positive().map(Millis::from_secs)
    }

    /// What does not fit is out of every range.
    pub fn count(self) -> Option<u32> {
        self.positive().map(|number| u32::try_from(number).unwrap_or(u32::MAX))
    }

    /// 0, 1 or 2; clients say -3 or -1000 for "not given".
    pub fn priority(self) -> Option<Priority> {
        let place = usize::try_from(self.0?).ok()?;
        Priority::ALL.get(place).copied()
    }
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Number, D::Error> {
        struct Visit;
        impl Visitor<'_> for Visit {
            type Value = Number;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a whole number")
            }
            fn visit_i64<E: Error>(self, number: i64) -> Result<Number, E> {
                Ok(Number(Some(number)))
            }
            fn visit_u64<E: Error>(self, number: u64) -> Result<Number, E> {
                Ok(Number(Some(i64::try_from(number).unwrap_or(i64::MAX))))
            }
            fn visit_unit<E: Error>(self) -> Result<Number, E> {
                Ok(Number(None))
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Number, E> {
                let wrong = |_| E::invalid_value(serde::de::Unexpected::Str(text), &self);
                if text.is_empty() {
                    return Ok(Number(None));
                }
                without_zero_fraction(text)
                    .parse()
                    .map(|number| Number(Some(number)))
                    .map_err(wrong)
            }
        }
        deserializer.deserialize_any(Visit)
    }
}

/// A text; numbers and truth values become theirs. `null` and `""` are not given.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text(String);

impl Text {
    pub fn given(self) -> Option<String> {
        Some(self.0).filter(|text| !text.is_empty())
    }

    /// Empty when it was not given.
    pub fn or_empty(self) -> String {
        self.0
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        struct Visit;
        impl Visitor<'_> for Visit {
            type Value = Text;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.to_owned()))
            }
            fn visit_string<E: Error>(self, text: String) -> Result<Text, E> {
                Ok(Text(text))
            }
            fn visit_i64<E: Error>(self, number: i64) -> Result<Text, E> {
                Ok(Text(number.to_string()))
            }
            fn visit_u64<E: Error>(self, number: u64) -> Result<Text, E> {
                Ok(Text(number.to_string()))
            }
            fn visit_f64<E: Error>(self, number: f64) -> Result<Text, E> {
                Ok(Text(number.to_string()))
            }
            fn visit_bool<E: Error>(self, truth: bool) -> Result<Text, E> {
                Ok(Text(truth.to_string()))
            }
            fn visit_unit<E: Error>(self) -> Result<Text, E> {
                Ok(Text::default())
            }
        }
        deserializer.deserialize_any(Visit)
    }
}

/// A moment, as `time::parse` reads it. `null`, `""` and the first year are not given.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Time(pub Option<Millis>);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
        let Some(text) = Text::deserialize(deserializer)?.given() else { return Ok(Time(None)) };
        let wrong = || {
            D::Error::custom(format!(
                "{text:.60} is not a time with an offset, such as 2026-01-31T12:00:00Z"
            ))
        };
        time::parse(&text).map(Time).ok_or_else(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize, Default)]
    #[serde(default)]
    struct Sample {
        number: Number,
        text: Text,
        time: Time,
    }

    fn read(json: &str) -> Sample {
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"))
    }

    #[test]
    fn numbers_come_in_many_forms() {
        for (json, positive, priority) in [
            (r#"{"number":2}"#, Some(2), Some(Priority::High)),
            (r#"{"number":"1"}"#, Some(1), Some(Priority::Medium)),
            (r#"{"number":0}"#, None, Some(Priority::Low)),
            (r#"{"number":-3}"#, None, None),
            (r#"{"number":-1000}"#, None, None),
            (r#"{"number":null}"#, None, None),
            (r#"{"number":""}"#, None, None),
            (r#"{"number":3}"#, Some(3), None),
            ("{}", None, None),
        ] {
            let sample = read(json);
            assert_eq!(sample.number.positive(), positive, "{json}");
            assert_eq!(sample.number.priority(), priority, "{json}");
        }
        for json in [r#"{"number":"x"}"#, r#"{"number":[]}"#, r#"{"number":1.5}"#] {
            assert!(serde_json::from_str::<Sample>(json).is_err(), "{json}");
        }
    }

    #[test]
    fn texts_may_be_numbers_and_times_have_offsets() {
        assert_eq!(read(r#"{"text":7}"#).text.given().as_deref(), Some("7"));
        assert_eq!(read(r#"{"text":true}"#).text.given().as_deref(), Some("true"));
        assert_eq!(read(r#"{"text":null}"#).text.given(), None);
        let time = |text: &str| read(&format!(r#"{{"time":"{text}"}}"#)).time.0;
        assert_eq!(time("1970-01-01T00:00:01Z"), Some(Millis(1000)));
        assert_eq!(time("1970-01-01T01:00:01.500000+01:00"), Some(Millis(1500)));
        assert_eq!(time("1970-01-01T00:00:01.123456789Z"), Some(Millis(1123)));
        assert_eq!(time("0001-01-01T00:00:00Z"), None);
        assert_eq!(time(""), None);
        assert!(serde_json::from_str::<Sample>(r#"{"time":"tomorrow"}"#).is_err());
    }
}
