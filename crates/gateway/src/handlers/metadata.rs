//! Converts what a message carries besides its body: attributes, push headers, times and origin.

use std::collections::BTreeMap;

use bessemer_model::work::Headers;
use bessemer_model::{
    Attribute, DeadLetterOrigin, DeadLetterReason, Extras, Metadata, Priority, TraceContext,
};
use bessemer_wire_core::v1;

use crate::trace_context;

/// The engine checks the result.
pub(super) fn extras(
    attributes: BTreeMap<String, v1::MessageAttribute>,
    push_headers: BTreeMap<String, String>,
    trace: Option<TraceContext>,
) -> Extras {
    let attribute = |(name, given): (String, v1::MessageAttribute)| Attribute {
        name: name.into(),
        data_type: if given.r#type.is_empty() { "String".into() } else { given.r#type.into() },
        value: given.value.into(),
    };
    Extras {
        attributes: attributes.into_iter().map(attribute).collect(),
        push_headers: headers(push_headers),
        trace,
    }
}

pub(crate) fn headers(given: BTreeMap<String, String>) -> Headers {
    given.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

pub(crate) fn shown_headers(headers: &Headers) -> BTreeMap<String, String> {
    headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

pub(crate) fn shown_metadata(metadata: Metadata) -> v1::MessageMetadata {
    let attribute = |Attribute { name, data_type, value }| {
        (name.into(), v1::MessageAttribute { r#type: data_type.into(), value: value.into() })
    };
    let (traceparent, tracestate) = trace_context::shown(metadata.extras.trace.as_ref());
    v1::MessageMetadata {
        attributes: metadata.extras.attributes.into_iter().map(attribute).collect(),
        push_headers: shown_headers(&metadata.extras.push_headers),
        posted_at_ms: metadata.posted_at.map(|at| at.0),
        first_delivered_at_ms: metadata.first_delivered_at.map(|at| at.0),
        dead_letter: metadata.dead_letter.map(|origin| shown_origin(*origin)),
        traceparent,
        tracestate,
        priority: (metadata.priority != Priority::DEFAULT).then_some(metadata.priority.0),
        deduplication_id: metadata.labels.and_then(|all| all.deduplication_id).map(String::from),
        timeout_ms: metadata.time_to_run.map(|time| time.0),
        ..v1::MessageMetadata::default()
    }
}

fn shown_origin(origin: DeadLetterOrigin) -> v1::DeadLetterOrigin {
    let (reason, source, subscribers) = match origin.reason {
        DeadLetterReason::MaxReservations => {
            (v1::DeadLetterReason::MaxReservations, None, Vec::new())
        }
        DeadLetterReason::Manual => (v1::DeadLetterReason::Manual, None, Vec::new()),
        DeadLetterReason::NoRetry => (v1::DeadLetterReason::NoRetry, None, Vec::new()),
        DeadLetterReason::PushFailed { source, subscribers } => {
            (v1::DeadLetterReason::PushFailed, Some(source), subscribers)
        }
    };
    v1::DeadLetterOrigin {
        queue: origin.queue.to_string(),
        reason: reason.into(),
        at_ms: origin.at.0,
        source_id: source.map(|id| id.to_string()),
        subscribers: subscribers.into_iter().map(String::from).collect(),
    }
}
