//! `push_headers` of a message, and the rules they must keep. Source: ironmq-v3.md 6.3.
//!
//! Not here: sending them.

use std::collections::BTreeMap;

use bessemer_model::limits::{
    PUSH_HEADER_NAME_BYTES_MAX, PUSH_HEADER_VALUE_BYTES_MAX, PUSH_HEADERS_MAX,
};
use bessemer_model::message::check_push_header;
use bessemer_model::work::Headers;
use http::HeaderMap;
use serde::Deserialize;

/// A webhook request's header with this prefix becomes a push header (4.9).
const WEBHOOK_PREFIX: &str = "x-subscribers-";
/// Set by the server alone.
const RESERVED: [&str; 6] = [
    "Content-Type",
    "User-Agent",
    "Iron-Message-Id",
    "Iron-Reservation-Id",
    "Iron-Subscriber-Name",
    "Iron-Subscriber-Message-Url",
];

/// Headers by name, as they were sent.
#[derive(Deserialize, Default)]
#[serde(transparent)]
pub(super) struct PushHeaders(BTreeMap<String, String>);

impl PushHeaders {
    /// The headers to store, or the first of IronMQ's rules that is broken. A header that those
    /// rules allow but that cannot be sent, such as `Host`, is dropped.
    pub fn checked(self) -> Result<Headers, &'static str> {
        if self.0.len() > PUSH_HEADERS_MAX {
            return Err("push_headers has more than 5 headers");
        }
        for (name, value) in &self.0 {
            if !(1..=PUSH_HEADER_NAME_BYTES_MAX).contains(&name.len()) {
                return Err("a push header name must have 1 to 64 bytes");
            }
            if !(1..=PUSH_HEADER_VALUE_BYTES_MAX).contains(&value.len()) {
                return Err("a push header value must have 1 to 1024 bytes");
            }
            if RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
                return Err("push_headers contains a header that is reserved for the server");
            }
        }
        Ok(sendable(self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))))
    }
}

/// The push headers of a webhook request, with names in lower case. Invalid ones are dropped.
pub(super) fn of_webhook(headers: &HeaderMap) -> Headers {
    sendable(headers.keys().filter_map(|name| {
        let value = str::from_utf8(headers[name].as_bytes()).ok()?;
        Some((name.as_str().strip_prefix(WEBHOOK_PREFIX)?, value))
    }))
}

fn sendable<'a>(headers: impl Iterator<Item = (&'a str, &'a str)>) -> Headers {
    let valid = headers.filter(|(name, value)| check_push_header(name, value).is_ok());
    valid.take(PUSH_HEADERS_MAX).map(|(name, value)| (name.into(), value.into())).collect()
}
