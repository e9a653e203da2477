//! Reading JSON within bounds, for both doors.
//!
//! Not here: shapes. Depth is bounded by the parser, size by the body's limit, counts by `Capped`.

use std::fmt;
use std::marker::PhantomData;

use bessemer_model::Rejection;
use bessemer_model::encoding::{is_utf16, without_mark};
use bessemer_model::limits::{ALERTS_MAX, CODE_SECRETS_MAX, PERMISSIONS_MAX, SUBSCRIBERS_MAX};
use bessemer_model::rejection::Counted;
use bessemer_wire_core::json::{self, LIST_TOO_LONG, Side};
use bessemer_wire_core::operation::Routed;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, SeqAccess, Visitor};
use serde_json::de::StrRead;
use serde_path_to_error::Track;

use crate::respond::Refusal;

/// Reads a request's body: an object, or nothing at all, which is the empty object.
pub(crate) fn object<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    parse(body, |text| serde_json::from_str(text), |parser| T::deserialize(parser).map(drop))
}

/// The same for the body of an operation of `/v1`.
pub(crate) fn request<O: Routed>(body: &[u8]) -> Result<O, Refusal> {
    let read = |text: &str| {
        let mut request = O::default();
        json::read(text, request.body(), Side::Request).map(|()| request)
    };
    parse(body, read, |parser| json::read_from(parser, O::default().body(), Side::Request))
}

/// Reads a body again, and records where it fails. That allocates for every key, so it is done
/// only for a body that was refused.
type Locate = fn(
    serde_path_to_error::Deserializer<'_, '_, &mut serde_json::Deserializer<StrRead<'_>>>,
) -> serde_json::Result<()>;

fn parse<T>(
    body: &[u8],
    read: impl Fn(&str) -> serde_json::Result<T>,
    locate: Locate,
) -> Result<T, Refusal> {
    if is_utf16(body) {
        return Err(Refusal::Bad("The request body is UTF-16; send it as UTF-8".into()));
    }
    let body = without_mark(body).trim_ascii();
    let body = if body.is_empty() { b"{}" } else { body };
    if body[0] != b'{' {
        return Err(Refusal::Bad("The request body must be a JSON object".into()));
    }
    // The parser looks only at what it keeps.
    let text = std::str::from_utf8(body).map_err(|error| {
        let at = error.valid_up_to();
        Refusal::Bad(format!("The request body is not valid UTF-8 at byte {at}"))
    })?;
    read(text).or_else(|error| match with_integers(text) {
        Some(text) => read(&text).map_err(|error| invalid(&text, &error, locate)),
        None => Err(invalid(text, &error, locate)),
    })
}

/// Names the field of `text` that `error` is about, such as `messages[1].delay`.
fn invalid(text: &str, error: &serde_json::Error, locate: Locate) -> Refusal {
    let (mut parser, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    let is_located = error.is_data()
        && locate(serde_path_to_error::Deserializer::new(&mut parser, &mut track)).is_err();
    let path = track.path();
    Refusal::Bad(if is_located && path.iter().next().is_some() {
        let (path, error) = (path.to_string(), error.to_string());
        let advice = error.starts_with(LIST_TOO_LONG).then(|| list_advice(&path));
        format!("Invalid request body: {path:.200}: {error}{}", advice.unwrap_or_default())
    } else {
        format!("Invalid request body: {error}")
    })
}

/// What to append about the list at `path` that is too long to parse. Only a batch can be split,
/// and the limit of a setting may be lower than the parser's.
fn list_advice(path: &str) -> String {
    match path.rsplit('.').next().unwrap_or_default() {
        "subscribers" => format!(". A queue can have at most {SUBSCRIBERS_MAX} subscribers"),
        "alerts" => format!(". A queue can have at most {ALERTS_MAX} alerts"),
        "secrets" => format!(". A function can have at most {CODE_SECRETS_MAX} secrets"),
        "allow" => format!(". At most {PERMISSIONS_MAX} permissions are allowed"),
        "messages" | "ids" | "reservation_ids" | "tasks" | "schedules" | "remove_tags" => {
            ". Split it into several requests".to_owned()
        }
        _ => String::new(),
    }
}

/// `json` with each whole number that is written as a float (`60.0`, `6e1`) written as an integer;
/// `None` if there is no such number. serde has no option for this, and doing it here covers every
/// field of every API at no cost for requests that need none of it.
fn with_integers(json: &str) -> Option<String> {
    /// Up to here a float holds every integer exactly.
    const EXACT_MAX: f64 = (1u64 << 53) as f64;
    let bytes = json.as_bytes();
    let (mut rewritten, mut copied, mut at, mut in_string) = (String::new(), 0, 0, false);
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => at += 1,
            b'-' | b'0'..=b'9' if !in_string => {
                let is_numeric = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                let end = at + bytes[at..].iter().take_while(is_numeric).count();
                let number = serde_json::from_str::<serde_json::Number>(&json[at..end]).ok();
                let float = number.filter(serde_json::Number::is_f64).and_then(|n| n.as_f64());
                if let Some(whole) = float.filter(|n| n.fract() == 0.0 && n.abs() <= EXACT_MAX) {
                    rewritten.push_str(&json[copied..at]);
                    rewritten.push_str(&(whole as i64).to_string());
                    copied = end;
                }
                at = end - 1;
            }
            _ => {}
        }
        at += 1;
    }
    (copied > 0).then(|| rewritten + &json[copied..])
}

/// Keeps a given `null` apart from a key left out: `Some(None)` and `None`.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// A list of at most `MAX` entries; the next one ends the reading, so memory stays small.
#[derive(Debug)]
pub(crate) struct Capped<T, const MAX: usize>(pub Vec<T>);

impl<T, const MAX: usize> Capped<T, MAX> {
    /// The entries, at least one. Refuses none of them as the log refuses too many.
    pub fn some(self, what: Counted) -> Result<Vec<T>, Refusal> {
        match self.0.is_empty() {
            false => Ok(self.0),
            true => {
                Err(Rejection::CountOutOfRange { what, count: 0, count_max: MAX as u64 }.into())
            }
        }
    }
}

impl<T, const MAX: usize> Default for Capped<T, MAX> {
    fn default() -> Self {
        Capped(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for Capped<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visit<T, const MAX: usize>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Visit<T, MAX> {
            type Value = Capped<T, MAX>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = seq.next_element()? {
                    if entries.len() == MAX {
                        let why = format!("{LIST_TOO_LONG} {MAX} entries");
                        return Err(A::Error::custom(why));
                    }
                    entries.push(entry);
                }
                Ok(Capped(entries))
            }
        }
        deserializer.deserialize_seq(Visit(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize, PartialEq, Debug)]
    struct Sample {
        text: String,
        numbers: Vec<i64>,
    }

    #[test]
    fn a_whole_float_is_its_integer_and_text_is_untouched() {
        let body = r#"{"text": "1.0 \" 2.0 \\", "numbers": [60.0, 1.0E7, -3.00, 7, 25e-1e]}"#;
        assert!(object::<Sample>(body.as_bytes()).is_err());
        let read: Sample = object(body.replace(", 25e-1e", "").as_bytes()).expect("whole numbers");
        let text = r#"1.0 " 2.0 \"#.to_owned();
        assert_eq!(read, Sample { text, numbers: vec![60, 10_000_000, -3, 7] });
        for number in ["0.5", "1e300", "60.", "-"] {
            let body = format!(r#"{{"text": "", "numbers": [1.0, {number}]}}"#);
            assert!(object::<Sample>(body.as_bytes()).is_err(), "{number}");
        }
    }

    #[test]
    fn a_byte_order_mark_is_not_data() {
        let read = object::<Sample>("\u{feff}{\"text\": \"\u{feff}\", \"numbers\": []}".as_bytes());
        assert_eq!(read.expect("JSON").text, "\u{feff}");
        let refused = object::<Sample>(b"\xff\xfe{\0}\0").expect_err("not UTF-8");
        assert!(refused.to_string().contains("UTF-16"));
    }
}
