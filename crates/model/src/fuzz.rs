//! What holds for any bytes, as functions that panic when it does not: run by `tests/fuzz/` and by the
//! tests here, over the same corpus.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use crate::route::RouteKey;
use crate::trace::TRACESTATE_BYTES_MAX;
use crate::work::{Rate, failure, login};
use crate::{
    CodeId, MessageId, MessageRef, Permission, ReservationId, ScheduleId, TaskId, TraceContext,
    encoding,
};

/// Input: text that may be an id. At most one type reads it; returns which: 0 for a message, 1 for a
/// reservation, 2 to 4 for a code, a task and a schedule.
///
/// What is read is shown as text that reads the same; an id in hex digits is the text it came from,
/// but for the case of letters.
pub fn ids(bytes: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(bytes).ok()?;
    let read = [
        message(text),
        reservation(text),
        in_hex::<CodeId>(text),
        in_hex::<TaskId>(text),
        in_hex::<ScheduleId>(text),
    ];
    let mut kinds = (0..).zip(read).filter_map(|(kind, read)| read.then_some(kind));
    let kind = kinds.next();
    assert_eq!(kinds.next(), None, "an id is of one type");
    kind
}

fn message(text: &str) -> bool {
    let Ok(id) = text.parse::<MessageId>() else { return false };
    assert!(text.len() <= 20, "a message id has at most 20 digits");
    let shown = id.to_string();
    assert_eq!(shown.parse(), Ok(id));
    assert_eq!(shown.trim_start_matches('0'), text.trim_start_matches('0'));
    true
}

fn reservation(text: &str) -> bool {
    if let Ok(id) = text.parse::<ReservationId>() {
        assert_eq!(ReservationId::new(id.generation(), id.touch(), id.mac()), id);
    }
    in_hex::<ReservationId>(text)
}

fn in_hex<T: FromStr + Display>(text: &str) -> bool {
    let Ok(id) = text.parse::<T>() else { return false };
    assert_eq!(id.to_string(), text.to_ascii_lowercase());
    true
}

/// Input: a `traceparent`, and after a line feed a `tracestate`. Returns 0 for a context without a
/// `tracestate`, and 1 for one with it.
///
/// What is read is fit for a header, and is shown as text that reads the same. A valid field is a
/// valid header.
pub fn trace_context(bytes: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (parent, state) = text.split_once('\n').unwrap_or((text, ""));
    let context = TraceContext::from_headers(parent, state);
    if let Ok(field) = TraceContext::from_fields(parent, state) {
        assert_eq!(field, context);
    }
    let context = context?;
    let (parent, state) = (context.traceparent(), context.tracestate().unwrap_or_default());
    assert!(parent.len() == 55 && state.len() <= TRACESTATE_BYTES_MAX);
    assert!(parent.chars().chain(state.chars()).all(|c| (' '..='~').contains(&c)));
    assert_eq!(TraceContext::from_fields(&parent, state), Ok(Some(context.clone())));
    Some(u8::from(!state.is_empty()))
}

/// Input: a failed task's log. Returns 0 if an exception is found in it.
///
/// A summary is one line that starts with the reason, and an exception has at most 300 bytes.
pub fn failure_log(bytes: &[u8]) -> Option<u8> {
    const REASON: &str = "exit code 1";
    assert!(!failure::summary(&String::from_utf8_lossy(bytes)).contains('\n'));
    let message = failure::with_log(REASON, bytes);
    let summary = failure::summary(&message);
    assert!(summary.starts_with(REASON) && !summary.contains('\n'), "{summary}");
    let (reason, line) = failure::exception(&message)?;
    assert!(reason == REASON && line.len() <= 300, "{reason}: {line}");
    Some(0)
}

/// Input: text in UTF-8 or UTF-16. Returns 0 for a message reference, 1 for a rate, 2 for a
/// permission and 3 for a route. Any text is also read as an image reference.
///
/// A value is shown as text that reads the same, and a pattern matches itself.
pub fn text_field(bytes: &[u8]) -> Option<u8> {
    let text = encoding::decode(bytes).ok()?;
    let wide = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_be_bytes);
    assert_eq!(encoding::decode(&Vec::from_iter(wide)).as_ref(), Ok(&text));
    let registry = login::registry_of(&text);
    assert_eq!(login::registry_at(&format!("https://{registry}/v2/")), registry);
    let read = [
        round_trip::<MessageRef>(&text).is_some(),
        round_trip::<Rate>(&text).is_some(),
        permission(&text),
        route(&text),
    ];
    (0..).zip(read).find_map(|(kind, read)| read.then_some(kind))
}

fn round_trip<T: FromStr + Display + PartialEq + Debug>(text: &str) -> Option<T> {
    let value = text.parse::<T>().ok()?;
    assert_eq!(value.to_string().parse::<T>().ok().as_ref(), Some(&value));
    Some(value)
}

/// A permission, and after a line feed a name.
fn permission(text: &str) -> bool {
    let (text, name) = text.split_once('\n').unwrap_or((text, ""));
    let Some(given) = round_trip::<Permission>(text) else { return false };
    let (action, exact) = (given.action, Permission::exactly(given.action, name));
    assert!(given.covers(&given) && Permission::all(action).covers(&given));
    assert!(exact.allows(action, name) && !exact.allows(action, &format!("{name}x")));
    assert_eq!(given.covers(&exact), given.allows(action, name));
    true
}

fn route(text: &str) -> bool {
    let (method, path) = text.split_once(' ').unwrap_or_default();
    let key = RouteKey { path: path.into(), method: method.into() };
    if key.check().is_err() {
        return false;
    }
    assert!(key.rank(method, path).is_some() && !path.contains(['?', '#', ' ', '\n']));
    assert_eq!(
        key.matches_path(&format!("{path}/below")),
        path.contains('*') || path.contains("+}")
    );
    true
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_failure_is_summarized_in_one_line() {
        check("worker_output", [0], 1000, super::failure_log);
    }

    #[test]
    fn a_text_field_is_shown_as_it_was_read() {
        check("text_field", 0..=3, 2000, super::text_field);
    }

    #[test]
    fn an_id_is_shown_as_it_was_read() {
        check("ids", 0..=4, 5000, super::ids);
    }

    #[test]
    fn a_trace_context_is_shown_as_it_was_read() {
        check("trace_context", 0..=1, 5000, super::trace_context);
    }
}
