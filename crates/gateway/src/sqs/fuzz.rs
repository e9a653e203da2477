//! The fuzz target of the SQS request parser, run by `tests/fuzz/` and by the test here.
//!
//! Input: a line with a request target, followed for the JSON protocol by a space and the action;
//! then the body.

use bessemer_model::Millis;
use http::Uri;
use quick_xml::events::Event;

use super::action::{Action, Incoming, Work};
use super::protocol::Protocol;
use super::settings::DELAY_SECONDS_MAX;
use super::text::{is_queue_name, is_xml_text};
use super::writer::Writer;

const ACCOUNT: u64 = 123_456_789_012;
/// An error quotes only the start of what was sent.
const ERROR_BYTES_MAX: usize = 1 << 10;

/// A request is refused with a short error that every protocol can encode, or else names a valid
/// queue and has only messages that the engine accepts and that XML can carry.
///
/// Returns 0 for a valid JSON request, and 1 for a valid Query request.
pub fn request(input: &[u8]) -> Option<u8> {
    let end = input.iter().position(|byte| *byte == b'\n')?;
    let mut words = input[..end].splitn(2, |byte| *byte == b' ');
    let uri = Uri::try_from(words.next()?).ok()?;
    let (protocol, mut action) = match words.next() {
        Some(name) => (Protocol::Json, Action::named(name)),
        None => (Protocol::Query, None),
    };
    let body = &input[end + 1..];
    super::auth::fuzz::signature(&uri, body);
    let incoming = Incoming { protocol, uri: &uri, body, account: ACCOUNT, sender: "sender" };
    let (action, request) = match incoming.parse(&mut action) {
        Ok(parsed) => parsed,
        Err(error) => {
            assert!((1..=ERROR_BYTES_MAX).contains(&error.message.len()), "{error:?}");
            check_encodings(&error.message);
            return None;
        }
    };
    assert!(is_queue_name(request.queue.as_str()) || action.name == "ListQueues");
    if let Work::Send(sending) = &request.work {
        for message in &sending.messages {
            assert_eq!(message.check(Millis::from_secs(DELAY_SECONDS_MAX.into())), Ok(()));
            let body = str::from_utf8(&message.body).expect("a body is UTF-8");
            assert!(!body.is_empty() && is_xml_text(body));
            check_encodings(body);
        }
    }
    Some(u8::from(protocol == Protocol::Query))
}

/// Text stays text: JSON reads back as it was, and XML has only the elements that were written.
fn check_encodings(text: &str) {
    let written = |protocol| {
        let mut out = Writer::document(protocol, "A");
        out.text("B", text);
        String::from_utf8(out.finish("A")).expect("a response is UTF-8")
    };
    let json: serde_json::Value =
        serde_json::from_str(&written(Protocol::Json)).expect("it is JSON");
    assert_eq!(json, serde_json::json!({"B": text}));

    let xml = written(Protocol::Query);
    assert!(is_xml_text(&xml) && !xml.contains('\r'));
    let mut reader = quick_xml::Reader::from_str(&xml);
    let is_start = |event| matches!(event, Event::Start(tag) if tag.name().as_ref() == b"B");
    assert!((0..3).any(|_| is_start(reader.read_event().expect("it is XML"))));
    let escaped = reader.read_text(quick_xml::name::QName(b"B")).expect("it is XML");
    let escaped = escaped.decode().expect("it is UTF-8");
    assert!(!escaped.contains('<'));
    let read = quick_xml::escape::unescape(&escaped).expect("its references are valid");
    assert!(read == text || !is_xml_text(text), "{read:?} was {text:?}");
}
