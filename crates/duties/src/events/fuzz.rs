//! Properties that hold for any route request or result. Each function panics on a violation.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::ids::MESSAGE_ID_MIN;
use bessemer_model::limits::RESPONSE_HEADERS_BYTES_MAX;
use bessemer_model::route::{EventFormat, QUERY_VARIABLE};
use bessemer_model::work::response::HEADERS;
use bessemer_model::work::{Job, Program, TaskResult, Variables};
use bessemer_model::{CodeName, MessageId, Millis, ProjectId, TaskId};

use super::{REGION, http, queue};
use crate::sqs::Account;

/// Input: both the query and the body of a route's request. Returns 0 if it has parameters.
///
/// The handler can recover the query and the body from the event.
pub fn route_event(bytes: &[u8]) -> Option<u8> {
    let query = String::from_utf8_lossy(bytes).into_owned();
    let mut job = Job::new(TaskId(1), CodeName::new("c"), Program::default(), Millis(1));
    job.payload = bytes.to_vec();
    let variables: Variables = vec![(QUERY_VARIABLE.into(), query.as_str().into())];
    let account = Account { region: REGION, number: 1 };
    let event = http::event(&job, &variables, Millis(0), &ProjectId::new("p"), account);
    assert_eq!(event["rawQueryString"], query);
    let body = event["body"].as_str().unwrap_or_default();
    if event["isBase64Encoded"].as_bool() == Some(true) {
        assert_eq!(STANDARD.decode(body).ok(), Some(job.payload));
    } else {
        assert_eq!(body.as_bytes(), bytes);
    }
    let parameters = event["queryStringParameters"].as_object()?;
    assert!((1..=query.split('&').count()).contains(&parameters.len()));
    Some(0)
}

/// Input: a partial batch response. Returns 0 if it lists a failure.
///
/// It is accepted only for a batch that has every message it lists.
pub fn batch_response(bytes: &[u8]) -> Option<u8> {
    let batch = [1, 2, 3].map(|number| MessageId(MESSAGE_ID_MIN + number));
    let failed = queue::failures(bytes, &batch).ok()?;
    for id in batch {
        let others: Vec<MessageId> = batch.into_iter().filter(|other| *other != id).collect();
        assert_eq!(queue::failures(bytes, &others).is_err(), failed.contains_key(&id));
    }
    (!failed.is_empty()).then_some(0)
}

/// Input: the result of a route's handler. Returns 0 if it describes an HTTP response.
///
/// The response has a final status and only allowed headers, each of one line.
pub fn http_response(bytes: &[u8]) -> Option<u8> {
    for format in EventFormat::ALL {
        response_in(bytes, Some(format));
    }
    response_in(bytes, None)
}

fn response_in(bytes: &[u8], format: Option<EventFormat>) -> Option<u8> {
    let mut result = TaskResult { body: bytes.to_vec(), ..TaskResult::default() };
    http::interpret(&mut result, format).ok()?;
    if result.body == bytes {
        return None;
    }
    assert!((200..=599).contains(&result.status));
    assert!(result.header_bytes() <= RESPONSE_HEADERS_BYTES_MAX);
    assert!(!result.content_type.contains(['\r', '\n']));
    for (name, value) in &result.headers {
        assert!(HEADERS.contains(&&**name) && !value.contains(['\r', '\n']), "{name}");
    }
    Some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_route_event_keeps_the_query_and_the_body() {
        check("text_field", [0], 200, super::route_event);
    }

    #[test]
    fn a_batch_response_lists_only_its_own_messages() {
        check("worker_output", [0], 2000, super::batch_response);
    }

    #[test]
    fn an_http_response_has_only_allowed_headers() {
        check("worker_output", [0], 2000, super::http_response);
    }
}
