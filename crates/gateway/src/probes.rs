//! `/livez` and `/readyz` on the client port, for load balancers.
//!
//! They need no token, so they report only the result. The ops port lists the checks.

use axum::body::Body;
use bessemer_service::Service;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};

use crate::readiness::{checks, is_ready};

/// The response to a health probe; `None` for any other request.
pub(crate) fn respond<B>(service: &Service, request: &Request<B>) -> Option<Response<Body>> {
    let (status, text) = match request.uri().path() {
        "/livez" | "/readyz" if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            (StatusCode::METHOD_NOT_ALLOWED, "use GET or HEAD\n")
        }
        "/livez" => (StatusCode::OK, "ok\n"),
        "/readyz" if is_ready(&checks(service)) => (StatusCode::OK, "ready\n"),
        // A load balancer can tell from the text that the open connections will end by themselves.
        "/readyz" if service.draining() => {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready: draining\n")
        }
        "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
        _ => return None,
    };
    let body = if request.method() == Method::HEAD { Body::empty() } else { Body::from(text) };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().extend([
        (CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8")),
        (CONTENT_LENGTH, text.len().into()),
        (CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (ALLOW, HeaderValue::from_static("GET, HEAD")),
    ]);
    Some(response)
}
