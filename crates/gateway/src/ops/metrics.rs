//! `/metrics`: the process's registry, and on a node the metrics about the work.
//!
//! Invariant: a node reads its state and encodes the text on a blocking thread.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::header::{CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::OpsHandles;
use super::exposition::Format;
use super::work::WorkCollector;

/// Scrapes that run at once in this process; others wait.
static SCRAPES: Semaphore = Semaphore::const_new(2);

pub(super) async fn show(State(handles): State<OpsHandles>, headers: HeaderMap) -> Response {
    let permit = SCRAPES.acquire().await.expect("the semaphore is never closed");
    handles.metrics.set_waiters(handles.service.waiting());
    let scrape = handles.service.scrape().await;
    let response = spawn_blocking(move || {
        let _permit = permit;
        // A state that cannot be read ends the node.
        let (work, peers) = (scrape.read().unwrap_or_default(), handles.service.peer_samples());
        let mut registry = Registry::default();
        registry.register_collector(Box::new(WorkCollector { work, peers }));
        text(&[&*handles.registry, &registry], &headers)
    });
    response.await.unwrap_or_else(|error| failure(&error))
}

/// In the format that the request's `headers` accept.
pub(super) fn text(registries: &[&Registry], headers: &HeaderMap) -> Response {
    let (format, mut families) = (Format::accepted(headers), String::new());
    if let Err(error) = registries.iter().try_for_each(|it| encode_registry(&mut families, it)) {
        return failure(&error);
    }
    let mut response = Response::new(Body::from(format.body(families)));
    response.headers_mut().insert(CONTENT_TYPE, format.content_type());
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept"));
    response
}

fn failure(error: &dyn std::error::Error) -> Response {
    tracing::error!(%error, "cannot encode the metrics");
    let mut response = Response::new(Body::from("cannot encode the metrics\n"));
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    response
}
