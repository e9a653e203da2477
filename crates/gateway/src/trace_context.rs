//! W3C trace contexts in requests and responses.
//!
//! Not here: the format (`bessemer_model::trace`), and giving a request's context to its messages
//! and tasks (crate `service`).

use bessemer_model::TraceContext;
use http::{HeaderMap, HeaderName};

use crate::respond::Refusal;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// From HTTP headers or gRPC metadata. An invalid or repeated `traceparent` is ignored.
pub(crate) fn of_headers(headers: &HeaderMap) -> Option<TraceContext> {
    let mut parents = headers.get_all(TRACEPARENT).into_iter();
    let parent = parents.next().filter(|_| parents.next().is_none())?.to_str().ok()?;
    let states = headers.get_all(TRACESTATE).into_iter().map(|value| value.to_str().ok());
    let states: Vec<&str> = states.collect::<Option<_>>().unwrap_or_default();
    TraceContext::from_headers(parent, &states.join(","))
}

/// From the fields of a message or a task, which are empty if not given.
pub(crate) fn of_fields(parent: &str, state: &str) -> Result<Option<TraceContext>, Refusal> {
    TraceContext::from_fields(parent, state).map_err(|error| Refusal::Bad(error.to_string()))
}

/// The `traceparent` and the `tracestate` of a response.
pub(crate) fn shown(trace: Option<&TraceContext>) -> (Option<String>, Option<String>) {
    let state = trace.and_then(TraceContext::tracestate).map(str::to_owned);
    (trace.map(TraceContext::traceparent), state)
}

/// For a route's caller, who has no token: without the `tracestate` members that the SDKs trust.
pub(crate) fn of_public_headers(headers: &HeaderMap) -> Option<TraceContext> {
    let trace = of_headers(headers)?;
    let members = trace.tracestate().unwrap_or_default().split(',');
    let kept: Vec<&str> =
        members.filter(|member| !member.trim_start().starts_with("bessemer-")).collect();
    TraceContext::from_headers(&trace.traceparent(), &kept.join(","))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn a_repeated_tracestate_is_joined_and_a_repeated_traceparent_ignored() {
        let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let mut headers = HeaderMap::new();
        for (name, value) in [(TRACEPARENT, parent), (TRACESTATE, "a=1"), (TRACESTATE, "b=2")] {
            headers.append(name, HeaderValue::from_static(value));
        }
        let expected = (Some(parent.to_owned()), Some("a=1,b=2".to_owned()));
        assert_eq!(shown(of_headers(&headers).as_ref()), expected);
        headers.append(TRACEPARENT, HeaderValue::from_static(parent));
        assert_eq!(of_headers(&headers), None);
    }
}
