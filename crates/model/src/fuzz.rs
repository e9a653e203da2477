//! What holds for any bytes, as functions that panic when it does not: run by `tests/fuzz/` and by the
//! tests here, over the same corpus.

use std::fmt::Display;
use std::str::FromStr;

use crate::trace::TRACESTATE_BYTES_MAX;
use crate::{CodeId, MessageId, ReservationId, ScheduleId, TaskId, TraceContext};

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

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn an_id_is_shown_as_it_was_read() {
        check("ids", 0..=4, 5000, super::ids);
    }

    #[test]
    fn a_trace_context_is_shown_as_it_was_read() {
        check("trace_context", 0..=1, 5000, super::trace_context);
    }
}
