//! The event of a batch of tasks, and its response.
//!
//! `docs/reference/worker-protocol.md` specifies what the handler sees. Its guard masks the errors
//! in the response, and passes it on in the form that `crates/shim/src/warm/batch.rs` writes.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::AttemptId;
use bessemer_model::limits::{RESULT_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::text::abridged;
use bessemer_model::units::ByteSize;
use bessemer_model::work::batch::{BATCH_RESPONSE_BYTES_MAX, BATCH_VARIABLE};
use bessemer_model::work::{Cause, End, HANDLER_ERROR, Job, Ran, RetryHint, TaskResult, Took};
use bessemer_seam::retry_hint;
use serde_json::{Map, Value, json};

const EXAMPLE: &str = r#"[{"result":1},{"error":{"errorType":"E","errorMessage":"why"}}]"#;

/// Replaces the payload of `first` with the list of all items. Each job already has its own event.
pub(crate) fn merge(first: &mut Job, number: u32, others: Vec<(AttemptId, Job)>) {
    let (mut event, size) = (vec![b'['], others.len() + 1);
    put_item(&mut event, number, first);
    for (attempt, mut job) in others {
        event.push(b',');
        put_item(&mut event, attempt.number, &mut job);
    }
    event.push(b']');
    first.payload = event;
    first.task_variables().push((BATCH_VARIABLE.into(), size.to_string().into()));
}

/// A JSON payload is copied as it is, so that no number loses precision.
fn put_item(event: &mut Vec<u8>, attempt: u32, job: &mut Job) {
    let id = job.task.to_string();
    let own = job.task_variables().iter();
    let mut variables: Map<_, _> =
        own.map(|(name, value)| (name.to_string(), Value::from(&**value))).collect();
    variables.insert("TASK_ID".into(), id.as_str().into());
    variables.insert("TASK_ATTEMPT".into(), attempt.to_string().into());
    variables.extend(job.schedule.map(|id| ("SCHEDULE_ID".into(), id.to_string().into())));
    let text = str::from_utf8(&job.payload).map(|text| text.trim_start_matches('\u{feff}'));
    let (key, value) = match text {
        Ok("") => ("event", "{}".to_owned()),
        Ok(json) if bessemer_json_text::is_valid(json) => ("event", json.to_owned()),
        Ok(text) => ("event", json!(text).to_string()),
        Err(_) => ("event_base64", json!(STANDARD.encode(&job.payload)).to_string()),
    };
    let variables = Value::Object(variables);
    event.extend(format!(r#"{{"id":"{id}","variables":{variables},"{key}":{value}}}"#).bytes());
}

type Entry<'a> = BTreeMap<String, &'a str>;

/// Splits the response of a complete call of `size` tasks into `TaskResult::items`. If that is
/// impossible, the whole call fails.
pub(super) fn split(ran: &mut Ran, size: usize) {
    let body = ran.result.take().map(|result| result.body).unwrap_or_default();
    let read = |entry| item(&Entry::from_iter(bessemer_json_text::members(entry)?));
    let entries = bessemer_json_text::items(&body);
    let items: Option<Vec<Ran>> = entries.and_then(|all| all.into_iter().map(read).collect());
    let (why, cause) = match items {
        Some(items) if items.len() == size => {
            ran.result = Some(Box::new(TaskResult { items, ..TaskResult::default() }));
            return;
        }
        Some(items) => {
            let count = items.len();
            (format!("has {count} entries for {size} tasks. Return one for each"), Cause::Raised)
        }
        None if body == TOO_LARGE => {
            let max = ByteSize(BATCH_RESPONSE_BYTES_MAX as u64);
            (format!("is larger than {max}. Store large results elsewhere"), Cause::Crashed)
        }
        None => (format!("is not a JSON list such as {EXAMPLE}"), Cause::Raised),
    };
    *ran = Ran {
        took: ran.took,
        ..failure(&format!("The response to the batch {why}"), cause, Some(RetryHint::Never))
    };
}

/// What the guard sends in place of a response that exceeds its limit.
const TOO_LARGE: &[u8] = br#""too_large""#;

fn item(entry: &Entry<'_>) -> Option<Ran> {
    let with_body = |ran, body: &[u8], content_type: &str| {
        let (body, content_type) = (body.to_vec(), content_type.into());
        Ran {
            result: Some(Box::new(TaskResult { body, content_type, ..Default::default() })),
            ..ran
        }
    };
    if let Some(result) = entry.get("result").map(|result| result.as_bytes()) {
        if result.len() > RESULT_BYTES_MAX {
            let (bytes, max) = (result.len(), ByteSize(RESULT_BYTES_MAX as u64));
            let why = format!(
                "The result has {bytes} bytes; the limit is {max}. Store it elsewhere, and return \
                 its location"
            );
            return Some(failure(&why, Cause::Raised, Some(RetryHint::Never)));
        }
        let complete = Ran { end: End::Complete, cause: None, ..failure("", Cause::Raised, None) };
        return Some(with_body(complete, result, ""));
    }
    let text = |key: &str| serde_json::from_str::<String>(entry.get(key)?).ok();
    let (error, document) = (text("error")?, entry.get("document")?.as_bytes());
    let cause = text("cause").as_deref().and_then(Cause::of_handler);
    let retry = text("retry").as_deref().and_then(retry_hint::parse);
    let ran = failure(
        &format!("{HANDLER_ERROR}{error}"),
        cause.unwrap_or(Cause::of_error(&error)),
        retry,
    );
    (document.len() <= RESULT_BYTES_MAX)
        .then(|| with_body(ran, document, TaskResult::ERROR_CONTENT_TYPE))
}

fn failure(why: &str, cause: Cause, retry: Option<RetryHint>) -> Ran {
    let message = abridged(why, TASK_MESSAGE_BYTES_MAX).into();
    Ran { end: End::Error, message, took: Took::default(), result: None, retry, cause: Some(cause) }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::Program;
    use bessemer_model::{CodeName, Millis, TaskId};

    use super::*;

    fn split_of(body: &str, size: usize) -> Ran {
        let result = TaskResult { body: body.into(), ..TaskResult::default() };
        let failed = failure("", Cause::Raised, None);
        let mut ran = Ran { end: End::Complete, result: Some(Box::new(result)), ..failed };
        split(&mut ran, size);
        ran
    }

    #[test]
    fn every_payload_becomes_an_item() {
        let job = |id, payload: &[u8]| Job {
            payload: payload.to_vec(),
            ..Job::new(TaskId(id), CodeName::new("f"), Program::default(), Millis(1))
        };
        let mut first = job(1, b"\xef\xbb\xbf[1.10]");
        let others = [&b""[..], b"a \"", b"\xff"]
            .into_iter()
            .zip(2..)
            .map(|(payload, id)| (AttemptId { task: TaskId(id), number: 3 }, job(id, payload)));
        merge(&mut first, 1, others.collect());
        assert!(String::from_utf8_lossy(&first.payload).contains("[1.10]"));
        let items: Value = serde_json::from_slice(&first.payload).unwrap();
        assert_eq!([&items[1]["event"], &items[2]["event"]], [&json!({}), &json!("a \"")]);
        assert_eq!(items[3]["event_base64"], "/w==");
        assert_eq!(items[3]["id"], TaskId(4).to_string());
        assert_eq!(items[3]["variables"]["TASK_ATTEMPT"], "3");
        assert_eq!(first.program.env, [(BATCH_VARIABLE.into(), "4".into())]);
    }

    #[test]
    fn the_reserved_key_of_serde_json_is_an_ordinary_key() {
        let value = r#"{"$serde_json::private::RawValue":"1"}"#;
        let mut job = Job::new(TaskId(1), CodeName::new("f"), Program::default(), Millis(1));
        job.payload = value.into();
        merge(&mut job, 1, Vec::new());
        assert!(job.payload.ends_with(format!(r#""event":{value}}}]"#).as_bytes()));
        let ran = split_of(&format!(r#"[{{"result":{value}}}]"#), 1);
        assert_eq!(ran.items()[0].result.as_ref().unwrap().body, value.as_bytes());
    }

    #[test]
    fn each_task_gets_its_own_result_or_error() {
        let error = r#"{"error":"E: x","document":{"type":"E"},"retry":"2","cause":"throttled"}"#;
        let large = format!(r#"{{"result":"{}"}}"#, "a".repeat(RESULT_BYTES_MAX));
        let ran = split_of(&format!(r#"[{{"result":1.10}},{error},{large}]"#), 3);
        let [first, second, third] = ran.items() else { panic!("{ran:?}") };
        assert_eq!(
            (first.end, &first.result.as_ref().unwrap().body[..]),
            (End::Complete, &b"1.10"[..])
        );
        assert_eq!(
            (&*second.message, second.cause),
            ("handler error: E: x", Some(Cause::Throttled))
        );
        assert_eq!(second.retry, Some(RetryHint::After(Millis(2_000))));
        assert!(second.result.as_ref().unwrap().is_error(second.end));
        assert!(third.message.contains("the limit is 1 MiB") && third.result.is_none());
    }

    #[test]
    fn an_invalid_response_fails_the_call() {
        let short = split_of(r#"[{"result":1}]"#, 2);
        assert!(short.message.contains("has 1 entries for 2 tasks"), "{short:?}");
        assert_eq!((short.end, short.retry), (End::Error, Some(RetryHint::Never)));
        for body in ["", "null", "[1]", "[{}]", r#"[{"error":1}]"#] {
            assert!(split_of(body, 1).message.contains("is not a JSON list"), "{body}");
        }
        assert_eq!(split_of(r#""too_large""#, 2).cause, Some(Cause::Crashed));
    }
}
