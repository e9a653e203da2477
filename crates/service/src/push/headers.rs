//! The headers of a push request. Source: ironmq-v3.md 6.3.
//!
//! Invariant: names and attribute values from users reach a header only percent-encoded.

use bessemer_model::push::{Lease, Subscriber};
use bessemer_model::work::Headers;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

use super::QueueKey;
use super::url::segment;

/// Bytes outside ASCII are always encoded.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
const TRACEPARENT: &str = "traceparent";
/// A queue's webhook stores a header with this prefix as a push header (ironmq-v3.md 4.9).
pub(super) const WEBHOOK_PREFIX: &str = "X-Subscribers-";

/// From lowest to highest precedence: defaults, the subscriber's, the trace context, the message's,
/// the fixed ones. The names of the message's get `push_prefix`.
pub(super) fn for_lease(
    public_url: &str,
    (project, queue): &QueueKey,
    subscriber: &Subscriber,
    lease: &Lease,
    push_prefix: &str,
) -> Headers {
    let (mut headers, extras) = (Headers::new(), &lease.metadata.extras);
    set(&mut headers, "User-Agent", "IronMQ Pusherd");
    set(&mut headers, "Content-Type", "text/plain; encoding=utf-8");
    for (name, value) in &subscriber.headers {
        set(&mut headers, name, &**value);
    }
    let has_own =
        extras.push_headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(TRACEPARENT));
    // The state of one trace must not go with the parent of another.
    if let Some(trace) = extras.trace.as_ref().filter(|_| !has_own || !push_prefix.is_empty()) {
        set(&mut headers, TRACEPARENT, trace.traceparent());
        if let Some(state) = trace.tracestate() {
            set(&mut headers, "tracestate", state);
        }
    }
    for (name, value) in &extras.push_headers {
        set(&mut headers, &format!("{push_prefix}{name}"), &**value);
    }
    let message_url = format!(
        "{public_url}/3/projects/{}/queues/{}/messages/{}",
        segment(project.as_str()),
        segment(queue.as_str()),
        lease.message
    );
    set(&mut headers, "Iron-Message-Id", lease.message.to_string());
    set(&mut headers, "Iron-Reservation-Id", lease.reservation.to_string());
    set(&mut headers, "Iron-Subscriber-Name", encoded(subscriber.name.as_bytes()));
    set(&mut headers, "Iron-Subscriber-Message-Url", message_url);
    set(&mut headers, "Bessemer-Attempt", lease.attempt.to_string());
    set(&mut headers, "Bessemer-Queue", encoded(queue.as_str().as_bytes()));
    if let Some(posted_at) = lease.metadata.posted_at {
        set(&mut headers, "Bessemer-Posted-At", posted_at.0.to_string());
    }
    for attribute in &extras.attributes {
        let name = format!("Bessemer-Attribute-{}", encoded(attribute.name.as_bytes()));
        set(&mut headers, &name, encoded(&attribute.value));
    }
    if !extras.attributes.is_empty() {
        // HTTP does not keep the case of header names, so the exact ones are listed here.
        let types = extras
            .attributes
            .iter()
            .map(|it| format!("{}={}", encoded(it.name.as_bytes()), it.data_type));
        set(&mut headers, "Bessemer-Attributes", types.collect::<Vec<_>>().join(", "));
    }
    headers
}

/// Replaces the header of that name, ignoring case.
pub(super) fn set(headers: &mut Headers, name: &str, value: impl Into<Box<str>>) {
    match headers.iter_mut().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
        Some((_, known)) => *known = value.into(),
        None => headers.push((name.into(), value.into())),
    }
}

/// Percent-decoding the result gives `bytes` back, even after HTTP has trimmed it.
fn encoded(bytes: &[u8]) -> String {
    let mut text = percent_encode(bytes, ENCODED).to_string();
    if text.starts_with(' ') {
        text.replace_range(..1, "%20");
    }
    if text.ends_with(' ') {
        text.replace_range(text.len() - 1.., "%20");
    }
    text
}

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;

    use super::*;

    #[test]
    fn any_value_survives_as_a_header() {
        assert_eq!(encoded(b"a b+c/d"), "a b+c/d");
        let every_byte: Vec<u8> = (0..=255).collect();
        for value in [&every_byte[..], b"", b" ", b"  a  ", b"%20", b"a\r\nHost: b"] {
            let text = encoded(value);
            assert!(text.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{text}");
            assert_eq!(percent_decode_str(text.trim()).collect::<Vec<_>>(), value);
        }
    }
}
