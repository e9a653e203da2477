//! A job's stream as server-sent events. Source: HTML, "Server-sent events".
//!
//! An `EventSource` reconnects after a 200 that ends, and gives up after any other status.
//! Invariants: a temporary failure is a 200 that ends; a reader behind the job's `end` gets 204.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use bessemer_model::work::stream::{StreamCursor, StreamEvent};
use bessemer_model::{Millis, ProjectId, TaskId};
use bessemer_service::{Freshness, Service, StreamGrant, StreamPage, StreamSource};
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{ReadStreamRequest, StreamEventKind};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header::{ACCEPT, CACHE_CONTROL};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::logs::{EVENTS, LAST_EVENT, SILENCE};
use super::routes;
use crate::call::Call;
use crate::handlers::task_streams::{cursor, shown};
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal, log};

/// Tells a browser to reconnect after a second.
const RETRY: &str = "retry: 1000\n\n";
/// The time between keep-alives. After each one, the node confirms that it still has all commits.
const SILENCE_MAX: Millis = Millis::from_secs(5);

/// By what right a stream is followed. It is checked again for every page.
pub(super) enum Access {
    Token { token: String, project: ProjectId, task: TaskId, children: bool },
    Grant(StreamGrant),
}

struct Follower {
    service: Arc<Service>,
    access: Access,
    /// The `verb` label in logs.
    verb: &'static str,
    after: StreamCursor,
    freshness: Freshness,
    has_ended: bool,
}

/// Serves `ReadStream` as JSON, or as events if the request accepts those.
pub(super) async fn read_stream(mut call: Call) -> Result<Reply, Refusal> {
    let accept = call.headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    if !accept.is_some_and(|kinds| kinds.contains(EVENTS)) {
        return routes::serve::<ReadStreamRequest>(call).await;
    }
    let request: ReadStreamRequest = routes::request(&call, &call.body)?;
    drop(std::mem::take(&mut call.body));
    let (after, task) = (start(&call.headers, &request.after)?, call.task_id(&request.task).await?);
    let (token, children) = (call.identity.token().to_owned(), request.children);
    let access = Access::Token { token, project: call.project(), task, children };
    follow(call.context.service, access, "read_stream", after).await
}

/// Where a reader starts. A browser that reconnects keeps the `after` of its first request.
pub(super) fn start(headers: &HeaderMap, after: &str) -> Result<StreamCursor, Refusal> {
    let last = headers.get(LAST_EVENT).map(|id| String::from_utf8_lossy(id.as_bytes()));
    cursor(last.as_deref().filter(|id| !id.is_empty()).unwrap_or(after))
}

/// Reads the first page, which decides the status, and then sends events until the job's `end`.
pub(super) async fn follow(
    service: Arc<Service>,
    access: Access,
    verb: &'static str,
    after: StreamCursor,
) -> Result<Reply, Refusal> {
    let freshness = Freshness::Current;
    let mut follower = Follower { service, access, verb, after, freshness, has_ended: false };
    let first = match follower.next(Millis::ZERO).await {
        Ok(text) => text,
        Err(refusal) => return retry_later(verb, refusal),
    };
    if follower.has_ended && first.is_empty() {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        let reply = Reply::from_response(response);
        return Ok(reply.with(CACHE_CONTROL, HeaderValue::from_static("no-store")));
    }
    let rest = stream::unfold(follower, async |mut follower| {
        if follower.has_ended {
            return None;
        }
        // The reader reconnects, and then gets the status of a failure that lasts.
        let text = follower.next(SILENCE_MAX).await.map_err(|it| log(follower.verb, &it)).ok()?;
        Some((if text.is_empty() { SILENCE.to_owned() } else { text }, follower))
    });
    let texts = stream::iter([format!("{RETRY}{first}")]).chain(rest);
    let body = Body::from_stream(texts.map(|text| Ok::<_, Infallible>(Bytes::from(text))));
    Ok(Reply::stream(EVENTS, body))
}

/// Turns a temporary failure into a response after which a browser reconnects.
pub(super) fn retry_later(verb: &'static str, refusal: Refusal) -> Result<Reply, Refusal> {
    if !refusal.status(DoorKind::Native).is_server_error() {
        return Err(refusal);
    }
    log(verb, &refusal);
    Ok(Reply::stream(EVENTS, Body::from(format!(": {}\n{RETRY}", refusal.code()))))
}

impl Follower {
    /// The next events as text, which is empty if there were none within `wait`.
    async fn next(&mut self, wait: Millis) -> Result<String, Refusal> {
        let page = self.page(wait).await?;
        (self.after, self.has_ended) = (page.next, page.has_ended);
        // A partitioned node is silent too, and must let its readers move to another one.
        let is_silent = page.events.is_empty() && wait > Millis::ZERO;
        self.freshness = if is_silent { Freshness::Current } else { Freshness::Stale };
        Ok(page.events.into_iter().map(text).collect())
    }

    async fn page(&self, wait: Millis) -> Result<StreamPage, Refusal> {
        let caller;
        let source = match &self.access {
            Access::Token { token, project, task, children } => {
                caller = self.service.authenticate(Some(token)).await?;
                StreamSource::Task { caller: &caller, project, task: *task, children: *children }
            }
            Access::Grant(grant) => StreamSource::Grant(grant),
        };
        Ok(self.service.read_stream(source, self.after, wait, self.freshness).await?)
    }
}

/// One event. Its data is that of the JSON API, in a form that a browser can use without checks:
/// an item has its value instead of that value's text, and a restart always has its list.
fn text(event: StreamEvent) -> String {
    let mut event = shown(event);
    let last_field = match event.value.take() {
        // JSON text has line breaks only between its tokens.
        Some(value) => format!(",\"value\":{}", value.replace(['\r', '\n'], " ")),
        None if event.kind() == StreamEventKind::Restart && event.keep_steps.is_empty() => {
            ",\"keep_steps\":[]".to_owned()
        }
        None => String::new(),
    };
    let json = String::from_utf8(Json::new(&event, Side::Response).to_vec()).expect("JSON is text");
    let fields = json.strip_suffix('}').expect("an event is an object");
    format!(
        "id: {}\nevent: {}\ndata: {fields}{last_field}}}\n\n",
        event.cursor,
        event.kind().word()
    )
}
