//! `/streams/{grant}`: serves one job's stream to browsers of any origin.
//!
//! Invariants: the grant is the only credential, so no cookie or token is read; the path reaches no
//! log, metric or error text.

use std::pin::pin;
use std::time::Instant;

use axum::response::Response;
use bessemer_service::ServiceError;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_MAX_AGE,
    X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderValue, Method};

use super::events::{self, Access};
use crate::call::Query;
use crate::drain::overdue;
use crate::handlers::task_streams::URL_PREFIX;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal, refuse};

/// The `verb` label in metrics and logs.
const VERB: &str = "stream_url";

pub(crate) async fn serve(pipeline: &Pipeline, head: Parts) -> Response {
    let started = Instant::now();
    let result = pipeline.drain.in_time(pin!(respond(pipeline, &head))).await;
    let result = result.unwrap_or_else(|| Err(overdue(false).into()));
    let mut response = match result.or_else(|refusal| events::retry_later(VERB, refusal)) {
        Ok(reply) => reply.into_response(),
        Err(refusal) => refuse(DoorKind::Native, VERB, &refusal),
    };
    pipeline.record(DoorKind::Native.name(), VERB, response.status().as_u16(), started.elapsed());
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn respond(pipeline: &Pipeline, head: &Parts) -> Result<Reply, Refusal> {
    if head.method == Method::OPTIONS {
        // Some browsers send a preflight request before they reconnect.
        let allowed = HeaderValue::from_static("last-event-id, cache-control");
        let reply = Reply::from_response(Response::default());
        let reply = reply.with(ACCESS_CONTROL_ALLOW_HEADERS, allowed);
        return Ok(reply.with(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("3600")));
    }
    if head.method != Method::GET {
        return Err(Refusal::WrongVerb);
    }
    let text = head.uri.path().strip_prefix(URL_PREFIX).unwrap_or_default();
    let grant = pipeline.service.verify_stream_grant(text).await.inspect_err(|error| {
        if matches!(error, ServiceError::Unauthorized) {
            let address = head.extensions.get().cloned().unwrap_or_default();
            pipeline.auth().failed(VERB, true, &address);
        }
    })?;
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    let after = events::start(&head.headers, query.get("after").unwrap_or_default())?;
    events::follow(pipeline.service.clone(), Access::Grant(grant), VERB, after).await
}
