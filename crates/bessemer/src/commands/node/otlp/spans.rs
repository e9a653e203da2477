//! The names, attributes and status of a task's spans, by OpenTelemetry's semantic conventions.
//!
//! Invariant: a span has nothing that a worker wrote or was given, since one collector gets the
//! spans of all projects.

use bessemer_duties::SpanPhase;
use bessemer_model::Millis;
use bessemer_model::work::End;
use bessemer_service::{SpanOutcome, TaskSpan};
use prost::Message;

use super::messages::{
    AnyValue, Event, ExportTraceServiceRequest, InstrumentationScope, KeyValue, Resource,
    ResourceSpans, SPAN_FLAGS_REMOTE_PARENT, SPAN_KIND_CONSUMER, SPAN_KIND_INTERNAL,
    STATUS_CODE_ERROR, ScopeSpans, Span, Status, Value,
};
use crate::config::NodeConfig;

const SYSTEM: &str = "bessemer";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The node, as the resource of its spans.
pub struct Origin {
    service_name: String,
    instance: String,
}

impl Origin {
    pub fn of(config: &NodeConfig) -> Origin {
        let instance = format!("{}/{}", config.cluster_id, config.node_id);
        Origin { service_name: config.otlp_service_name.clone(), instance }
    }

    /// The body of an export request.
    pub fn encode(&self, spans: &[TaskSpan]) -> Vec<u8> {
        let attributes = vec![
            text("service.name", &self.service_name),
            text("service.version", VERSION),
            text("service.instance.id", &self.instance),
        ];
        let scope = Some(InstrumentationScope { name: SYSTEM.into(), version: VERSION.into() });
        let scope_spans = vec![ScopeSpans { scope, spans: spans.iter().map(convert).collect() }];
        let resource_spans =
            vec![ResourceSpans { resource: Some(Resource { attributes }), scope_spans }];
        ExportTraceServiceRequest { resource_spans }.encode_to_vec()
    }
}

fn convert(span: &TaskSpan) -> Span {
    let (operation, kind) = match span.phase {
        SpanPhase::Wait => ("wait", SPAN_KIND_INTERNAL),
        SpanPhase::Run => ("run", SPAN_KIND_CONSUMER),
    };
    let mut attributes = vec![
        text("messaging.system", SYSTEM),
        text("messaging.operation.name", operation),
        text("messaging.destination.name", span.code.as_str()),
        text("bessemer.project.id", span.project.as_str()),
        text("bessemer.pool", span.pool.as_str()),
        text("bessemer.task.id", &span.attempt.task.to_string()),
        number("bessemer.task.attempt", span.attempt.number),
        number("bessemer.task.retry", span.retry),
        number("bessemer.code.revision", span.revision),
    ];
    if span.phase == SpanPhase::Run {
        attributes.push(text("messaging.operation.type", "process"));
    }
    attributes.extend(span.message.map(|id| text("messaging.message.id", &id.to_string())));
    attributes.extend(span.runner.as_ref().map(|id| text("bessemer.runner", id.as_str())));
    let mut status = None;
    if let Some((outcome, error)) = span.outcome.map(describe) {
        attributes.push(text("bessemer.task.outcome", outcome));
        attributes.extend(error.map(|_| text("error.type", outcome)));
        status = error.map(|error| Status { message: error.into(), code: STATUS_CODE_ERROR });
    }
    let started = |at| Event { time_unix_nano: nanos(at), name: "worker started".into() };
    Span {
        trace_id: span.trace.trace_id().into(),
        span_id: span.id.into(),
        trace_state: span.trace.tracestate().unwrap_or_default().into(),
        parent_span_id: span.trace.parent_id().into(),
        name: format!("{operation} {}", span.code),
        kind,
        start_time_unix_nano: nanos(span.start),
        end_time_unix_nano: nanos(span.end),
        attributes,
        events: span.worker_started_at.map(started).into_iter().collect(),
        status,
        flags: u32::from(span.trace.flags()) | SPAN_FLAGS_REMOTE_PARENT,
    }
}

/// Its name, and a description if it is an error.
fn describe(outcome: SpanOutcome) -> (&'static str, Option<&'static str>) {
    match outcome {
        SpanOutcome::Ended(End::Complete) => ("complete", None),
        SpanOutcome::Ended(End::Cancelled) => ("cancelled", None),
        SpanOutcome::Ended(End::Error) => ("error", Some("The task failed")),
        SpanOutcome::Ended(End::TimedOut) => ("timed_out", Some("The task exceeded its timeout")),
        SpanOutcome::Suspended => ("suspended", None),
        SpanOutcome::Lost(reason) => ("lost", Some(reason.unwrap_or("The runner was lost"))),
    }
}

fn nanos(at: Millis) -> u64 {
    at.0.saturating_mul(1_000_000)
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::Text(value.into()))
}

fn number(key: &str, value: u32) -> KeyValue {
    attribute(key, Value::Int(value.into()))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(value) }) }
}
