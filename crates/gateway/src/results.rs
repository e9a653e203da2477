//! HTTP responses with a worker's output: results, invocations and routes.
//!
//! Invariant: a browser runs no script from such a response, neither by navigating to it nor by
//! loading it as a script or a service worker. No cache keeps it, unless a route's worker says so.

use axum::body::Body;
use axum::response::Response;
use bessemer_model::ProjectId;
use bessemer_model::route::FixedReply;
use bessemer_model::work::response::allowed_header;
use bessemer_model::work::{End, TaskResult, TaskState};
use bessemer_service::Invocation;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::ResultSource;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::handlers::tasks::shown_state;
use crate::names::escaped;
use crate::native::problem;
use crate::reply::Reply;
use crate::respond::Refusal;

const TASK_ID: HeaderName = HeaderName::from_static("bessemer-task-id");
const TASK_STATE: HeaderName = HeaderName::from_static("bessemer-task-state");
const TASK_CODE: HeaderName = HeaderName::from_static("bessemer-task-code");
const TASK_GROUP: HeaderName = HeaderName::from_static("bessemer-task-group");
const TASK_TRACESTATE: HeaderName = HeaderName::from_static("bessemer-task-tracestate");
const INVOCATION_ID: HeaderName = HeaderName::from_static("bessemer-invocation-id");
const RESULT_STATUS: HeaderName = HeaderName::from_static("bessemer-result-status");

const TEXT: &str = "text/plain; charset=utf-8";
const BINARY: &str = "application/octet-stream";
/// Parts of every JavaScript type of the MIME Sniffing standard, and the type whose parts have
/// headers of their own. A browser may use any type of a list, so parameters are searched too.
const ACTIVE: [&str; 5] = ["javascript", "ecmascript", "jscript", "livescript", "x-mixed-replace"];

/// The worker's content type, or one that fits the body.
pub(crate) fn content_type(result: &TaskResult) -> &str {
    let own = result.content_type.to_ascii_lowercase();
    if ACTIVE.iter().any(|active| own.contains(active)) {
        return TEXT;
    }
    match str::from_utf8(&result.body) {
        _ if !own.is_empty() => &result.content_type,
        Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => "application/json",
        Ok(text) if !text.contains('\0') => TEXT,
        Ok(_) | Err(_) => BINARY,
    }
}

fn confine(mut response: Response) -> Response {
    response.headers_mut().extend([
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'")),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ]);
    response
}

/// 200 with the result as its body. The worker's status is only reported, in a header.
fn result(result: TaskResult) -> Response {
    // A remote runner is not trusted to have checked it.
    let kind = HeaderValue::from_str(content_type(&result));
    let mut response = Response::new(Body::from(result.body));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, kind.unwrap_or(HeaderValue::from_static(BINARY)));
    if result.status != 0 {
        headers.insert(RESULT_STATUS, result.status.into());
    }
    confine(response)
}

/// As `result`, or 202 without one, with headers that describe its task.
pub(crate) fn of_task(source: &ResultSource, found: Option<TaskResult>) -> Response {
    let status = if found.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut response = result(found.unwrap_or_default());
    *response.status_mut() = status;
    let fields = [
        (TASK_STATE, Some(source.state().word())),
        (TASK_CODE, Some(source.code.as_str())),
        (TASK_GROUP, source.group.as_deref()),
        (TASK_TRACESTATE, source.tracestate.as_deref()),
    ];
    let value = |text| HeaderValue::try_from(escaped(text).to_string()).expect("it is ASCII");
    let headers = fields.into_iter().filter_map(|(name, text)| Some((name, value(text?))));
    response.headers_mut().extend(headers);
    response
}

/// 200 with the result, 502 if the task ended otherwise, or 202 with where to continue.
pub(crate) fn invocation(project: &ProjectId, invocation: Invocation) -> Response {
    let Invocation { id, code, task, state, message, result: found } = invocation;
    let value = |text: &str| HeaderValue::from_str(text).expect("it is ASCII");
    let word = shown_state(state).word();
    let mut response = match state {
        TaskState::Ended(End::Complete) => result(found.unwrap_or_default()),
        TaskState::Ended(_) => {
            let why = match message.is_empty() {
                true => {
                    format!("Task {task} ended in state {word}; see `bessemer task info {task}`")
                }
                false => format!("Task {task} ended in state {word}: {message}"),
            };
            confine(problem::response(StatusCode::BAD_GATEWAY, &Refusal::TaskFailed(why)))
        }
        _ => {
            let (project, code) = (escaped(project.as_str()), escaped(code.as_str()));
            let location = format!("/v1/projects/{project}/codes/{code}/invocations/{id}");
            let body = json!({"id": id, "task": task.to_string(), "state": word});
            let reply = Reply::new(StatusCode::ACCEPTED, &body).with(LOCATION, value(&location));
            confine(reply.into_response())
        }
    };
    response
        .headers_mut()
        .extend([(TASK_ID, value(&task.to_string())), (INVOCATION_ID, value(&id))]);
    response
}

/// As `invocation`, with the worker's headers, and with `reply` in place of a 202.
pub(crate) fn for_route(
    project: &ProjectId,
    mut found: Invocation,
    reply: Option<&FixedReply>,
) -> Response {
    if let Some(reply) = reply.filter(|_| !matches!(found.state, TaskState::Ended(_))) {
        let (body, content_type) = (reply.body.as_bytes().to_vec(), reply.content_type.clone());
        found.state = TaskState::Ended(End::Complete);
        found.result = Some(TaskResult { body, content_type, ..TaskResult::default() });
    }
    // A remote runner is not trusted to have checked them.
    let own = found.result.iter().flat_map(|result| &result.headers).filter_map(|(name, value)| {
        Some((HeaderName::from_static(allowed_header(name)?), HeaderValue::from_str(value).ok()?))
    });
    let own: HeaderMap = own.collect();
    let mut response = invocation(project, found);
    response.headers_mut().extend(own);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_type_is_inferred_and_is_never_a_script() {
        let of = |own: &str, body: &[u8]| {
            let found =
                TaskResult { body: body.into(), content_type: own.into(), ..Default::default() };
            result(found).headers()[CONTENT_TYPE].to_str().unwrap().to_owned()
        };
        assert_eq!(of("", b" {\"a\": 1}\n"), "application/json");
        assert_eq!([of("", b""), of("", b"<script>")], [TEXT; 2]);
        assert_eq!([of("", b"\xff"), of("", b"a\0"), of("a/b\r\nC: d", b"")], [BINARY; 3]);
        assert_eq!(of("text/html", b"1"), "text/html");
        for script in ["Text/JavaScript", "application/x-ecmascript", "a/b; c=d, text/jscript"] {
            assert_eq!(of(script, b"1"), TEXT);
        }
    }
}
