//! The SQS event of a batch, and its partial batch response.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_engine::read_trigger::MessageBatch;
use bessemer_model::encoding::without_mark;
use bessemer_model::work::{Cause, Ran, RetryHint};
use bessemer_model::{Attribute, AttributeKind, MessageId, ReservedMessage};
use bessemer_seam::retry_hint;
use md5::{Digest, Md5};
use serde_json::{Value, json};

use crate::sqs::{Account, GETTERS, MessageUuid, QueueTag, ReceiptHandle, retype, text_body};

const EXAMPLE: &str = r#"{"batchItemFailures":[{"itemIdentifier":"MESSAGE_ID"}]}"#;

pub(super) fn event(batch: &MessageBatch, account: Account<'_>) -> Value {
    let (arn, queue) = (account.arn(&batch.queue), QueueTag::of(&batch.queue));
    records(batch, |message| {
        let mut attributes = message.metadata.extras.attributes.clone();
        let body = text_body(message, &mut attributes);
        let handle = ReceiptHandle { message: message.id, reservation: message.reservation, queue };
        let system = GETTERS.iter().filter_map(|(name, get)| Some((*name, get(message, account)?)));
        let fields: [(&str, Value); 9] = [
            ("messageId", MessageUuid(message.id).to_string().into()),
            ("receiptHandle", handle.to_string().into()),
            ("md5OfBody", format!("{:x}", Md5::digest(body.as_bytes())).into()),
            ("body", body.into()),
            ("attributes", system.collect()),
            ("messageAttributes", attributes.into_iter().map(attribute).collect()),
            ("eventSource", "aws:sqs".into()),
            ("eventSourceARN", arn.as_str().into()),
            ("awsRegion", account.region.into()),
        ];
        Value::from_iter(fields)
    })
}

/// The event with only ids and bodies.
pub(super) fn summary(batch: &MessageBatch) -> Value {
    records(batch, |message| {
        let body = text_body(message, &mut Vec::new());
        json!({"messageId": MessageUuid(message.id).to_string(), "body": body})
    })
}

fn records(batch: &MessageBatch, record: impl Fn(&ReservedMessage) -> Value) -> Value {
    Value::from_iter([("Records", batch.messages.iter().map(record).collect::<Value>())])
}

fn attribute(mut attribute: Attribute) -> (String, Value) {
    retype(&mut attribute);
    let (key, value) = match attribute.kind() {
        Some(AttributeKind::Binary) => ("binaryValue", STANDARD.encode(&attribute.value)),
        _ => ("stringValue", String::from_utf8_lossy(&attribute.value).into_owned()),
    };
    let entry = json!({
        "dataType": &*attribute.data_type,
        key: value,
        "stringListValues": [],
        "binaryListValues": [],
    });
    (attribute.name.into(), entry)
}

/// Notes which messages of `batch` a complete task lists as failed. An error fails the task.
pub(super) fn interpret(ran: &mut Ran, batch: &[MessageId]) -> Result<(), String> {
    let Some(result) = &mut ran.result else { return Ok(()) };
    let failed = failures(&result.body, batch).map_err(|why| {
        format!("The batch response {why}, so every message failed. Return nothing, or {EXAMPLE}")
    })?;
    if failed.is_empty() {
        return Ok(());
    }
    let mut message =
        format!("batchItemFailures lists {} of {} messages", failed.len(), batch.len());
    let hints = failed.iter().map(|(id, item)| (id, &item["bessemerRetry"]));
    let given = hints.filter(|(_, hint)| !matches!(hint, Value::Null | Value::Bool(true)));
    result.retry_hints =
        given.clone().filter_map(|(id, hint)| Some((*id, retry_hint(hint)?))).collect();
    if result.retry_hints.len() < given.count() {
        message.push_str(" (an invalid bessemerRetry was ignored; use false or seconds)");
    }
    let cause = |item: &Value| item["bessemerCause"].as_str().and_then(Cause::of_handler);
    let throttled = failed.iter().filter(|(_, item)| cause(item) == Some(Cause::Throttled));
    result.throttled_messages = throttled.map(|(id, _)| *id).collect();
    if result.throttled_messages.len() == batch.len() {
        let delay = result.retry_hints.iter().filter_map(|(_, hint)| hint.delay()).max();
        (ran.cause, ran.retry) = (Some(Cause::Throttled), delay.map(RetryHint::After));
    }
    if failed.len() == batch.len() {
        return Err(message);
    }
    (ran.message, result.failed_messages) = (message.into(), failed.into_keys().collect());
    Ok(())
}

fn retry_hint(value: &Value) -> Option<RetryHint> {
    match value {
        Value::Bool(false) => Some(RetryHint::Never),
        Value::String(text) => retry_hint::parse(text.trim()),
        other => retry_hint::parse(&other.as_number()?.to_string()),
    }
}

/// The listed messages, each with its item.
/// The error continues a sentence. It quotes nothing, since results are not masked.
pub(super) fn failures(
    body: &[u8],
    batch: &[MessageId],
) -> Result<BTreeMap<MessageId, Value>, &'static str> {
    let body = without_mark(body);
    if body.trim_ascii().is_empty() {
        return Ok(BTreeMap::new());
    }
    let response = super::lenient::parse(body).map_err(|_| "is not JSON")?;
    let items = match &response["batchItemFailures"] {
        Value::Array(items) if !items.is_empty() => items,
        Value::Array(_) | Value::Null => return Ok(BTreeMap::new()),
        _ => return Err("has a batchItemFailures that is not a list"),
    };
    let ids: BTreeMap<_, _> = batch.iter().map(|id| (MessageUuid(*id).to_string(), *id)).collect();
    let id_of = |item: &Value| ids.get(item["itemIdentifier"].as_str()?).copied();
    let failed: Option<_> = items.iter().map(|item| Some((id_of(item)?, item.clone()))).collect();
    failed.ok_or("has an itemIdentifier that is missing or is no messageId of this batch")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_of_the_batch_fail_single_messages() {
        let batch = [MessageId(1), MessageId(2)];
        let read = |body: &str| {
            failures(body.as_bytes(), &batch).map(|all| Vec::from_iter(all.into_keys()))
        };
        let listed = |list: Value| read(&json!({"batchItemFailures": list}).to_string());
        let item = |id| json!({"itemIdentifier": MessageUuid(MessageId(id)).to_string()});
        for none in ["", "\n", "null", "{}", "[1]", "\"ok\"", "\u{feff}{}"] {
            assert_eq!(read(none), Ok(vec![]), "{none}");
        }
        assert_eq!([listed(json!(null)), listed(json!([]))], [Ok(vec![]), Ok(vec![])]);
        assert_eq!(listed(json!([item(2), item(2)])), Ok(vec![MessageId(2)]));
        assert!(read("ok").is_err() && listed(item(2)).is_err());
        for invalid in [item(3), json!({"itemIdentifier": ""}), json!({}), json!(null), json!("2")]
        {
            assert!(listed(json!([item(1), invalid])).is_err(), "{invalid}");
        }
    }
}
