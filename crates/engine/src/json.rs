//! JSON values for the bodies of the messages that the engine itself posts.
//!
//! The bodies are replicated state, so their keys and spacing are fixed by the callers and never by
//! a library's features.

use bessemer_model::Millis;
use chrono::{DateTime, SecondsFormat};

pub(crate) fn string(text: &str) -> String {
    serde_json::to_string(text).expect("a string is always valid JSON")
}

/// RFC 3339 in UTC, to the second.
pub(crate) fn time(at: Millis) -> String {
    let at = i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
    string(&at.to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// `values` are JSON.
pub(crate) fn object<'a>(values: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let members = values.into_iter().map(|(name, value)| format!("{}:{value}", string(name)));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}
