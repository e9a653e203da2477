//! The error that a handler posts to the Runtime API.
//!
//! Invariant: no character in one of its texts hides the other fields. Python and Node strings may
//! hold half of a surrogate pair, which `serde_json` reads only as bytes.

use std::fmt;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

const TEXT_BYTES_MAX: usize = 900;
const TYPE_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 4 << 10;
const TRACEBACK_BYTES_MAX: usize = 16 << 10;
const OMISSION: &str = " [...] ";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Fields {
    error_type: Option<Text>,
    error_message: Option<Text>,
    bessemer_retry: Option<Value>,
    bessemer_cause: Option<Value>,
    #[serde(alias = "trace")]
    stack_trace: Option<Vec<Text>>,
}

/// Null if the body is not JSON.
pub(super) fn parse(body: &[u8]) -> Value {
    let lossy = |fields: Fields| {
        let lines: Vec<_> = fields.stack_trace.into_iter().flatten().map(|text| text.0).collect();
        json!({
            "stackTrace": lines,
            "errorType": fields.error_type.map(|text| text.0),
            "errorMessage": fields.error_message.map(|text| text.0),
            "bessemerRetry": fields.bessemer_retry,
            "bessemerCause": fields.bessemer_cause,
        })
    };
    let strict = serde_json::from_slice(body);
    strict.or_else(|_| serde_json::from_slice(body).map(lossy)).unwrap_or_default()
}

/// `Type: message` of a posted error. It is masked before it is cut.
pub(super) fn text(body: &[u8], mask: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let error = parse(body);
    let parts = ["errorType", "errorMessage"].into_iter().filter_map(|key| error[key].as_str());
    let text = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
    let mut text = mask(if text.is_empty() { body } else { text.as_bytes() });
    text.truncate(TEXT_BYTES_MAX);
    match String::from_utf8_lossy(&text).trim() {
        "" => "Unknown".to_owned(),
        text => text.to_owned(),
    }
}

/// `Answer::cause` for a posted error.
pub(super) fn cause(body: &[u8]) -> Option<Box<str>> {
    parse(body)["bessemerCause"]
        .as_str()
        .filter(|name| name.len() <= TYPE_BYTES_MAX)
        .map(Into::into)
}

/// `Answer::error_document` for a posted error. Texts are masked before they are cut.
pub(super) fn document(body: &[u8], mask: impl Fn(&[u8]) -> Vec<u8>) -> Box<str> {
    let error = parse(body);
    let clean = |text: &str, bytes_max| {
        shortened(&String::from_utf8_lossy(&mask(text.as_bytes())), bytes_max)
    };
    // AWS's client for Node names it `trace`, and the one for Go posts objects.
    let frames = error["stackTrace"].as_array().or(error["trace"].as_array());
    let line = |frame: &Value| {
        frame.as_str().map_or_else(|| frame.to_string(), |line| line.trim_end().to_owned())
    };
    let lines: Vec<_> = frames.into_iter().flatten().map(line).collect();
    let document = json!({
        "type": clean(error["errorType"].as_str().unwrap_or_default(), TYPE_BYTES_MAX),
        "message": clean(error["errorMessage"].as_str().unwrap_or_default(), MESSAGE_BYTES_MAX),
        "traceback": clean(&lines.join("\n"), TRACEBACK_BYTES_MAX),
    });
    document.to_string().into()
}

/// Keeps both ends: Node prints the innermost frame first, and Python last.
fn shortened(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let half = (bytes_max - OMISSION.len()) / 2;
    let head = (0..=half).rev().find_map(|end| text.get(..end));
    let tail = (text.len() - half..text.len()).find_map(|start| text.get(start..));
    [head.unwrap_or_default(), OMISSION, tail.unwrap_or_default()].concat()
}

struct Text(String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        deserializer.deserialize_bytes(TextVisitor)
    }
}

struct TextVisitor;

impl Visitor<'_> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Text, E> {
        Ok(Text(String::from_utf8_lossy(bytes).into_owned()))
    }
}
