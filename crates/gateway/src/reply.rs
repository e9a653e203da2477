//! Good news: a status and a body, mostly JSON, with exactly the headers old clients need.
//!
//! Invariants: `Content-Type` is `application/json` without a charset, and the length is known
//! (ironmq-v3.md 1.2), but for what is written while it is told.

use axum::body::Body;
use axum::response::Response;
use bessemer_seam::cpu::Step;
use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Serialize;

/// Marks an answer that was read without asking the leader, on the client's request.
const STALE: HeaderName = HeaderName::from_static("bessemer-stale");
/// Tells nginx to forward a response as it is written.
const PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Fits a response with one typical message, so that its buffer does not grow.
const JSON_BYTES: usize = 2 << 10;

/// The result of a verb, as it will be written.
pub(crate) struct Reply {
    response: Response,
}

impl Reply {
    /// 200 with `body` as JSON.
    pub fn ok(body: &impl Serialize) -> Reply {
        Reply::new(StatusCode::OK, body)
    }

    /// 201 with `body` as JSON.
    pub fn created(body: &impl Serialize) -> Reply {
        Reply::new(StatusCode::CREATED, body)
    }

    /// `body` as JSON.
    pub fn new(status: StatusCode, body: &impl Serialize) -> Reply {
        let _step = Step::Respond.begin();
        let mut json = Vec::with_capacity(JSON_BYTES);
        serde_json::to_writer(&mut json, body)
            .expect("answers have string keys and no failing parts");
        Reply { response: json_response(status, "application/json", json) }
    }

    /// 200 with text as it is. It may be a task's, so a browser must not run it as a script.
    pub fn text(body: Vec<u8>) -> Reply {
        let response = json_response(StatusCode::OK, "text/plain; charset=utf-8", body);
        Reply { response }.with(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
    }

    /// 200 with a file of `bytes` bytes. `disposition` is printable ASCII.
    pub fn file(content_type: &'static str, bytes: u64, body: Body, disposition: &str) -> Reply {
        let file = HeaderValue::from_str(disposition).expect("the name was cleaned");
        let reply = Reply { response: response(StatusCode::OK, content_type, body) };
        reply.with(CONTENT_DISPOSITION, file).with(CONTENT_LENGTH, bytes.into())
    }

    /// 200 with what is yet to come. Nobody on its way keeps it.
    pub fn stream(content_type: &'static str, body: Body) -> Reply {
        let reply = Reply { response: response(StatusCode::OK, content_type, body) };
        let reply = reply.with(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        reply.with(PROXY_BUFFERING, HeaderValue::from_static("no"))
    }

    /// A response that was built elsewhere.
    pub fn from_response(response: Response) -> Reply {
        Reply { response }
    }

    /// Says more of the answer.
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Reply {
        self.response.headers_mut().insert(name, value);
        self
    }

    /// Says that the answer may be old.
    pub fn stale(self, stale: bool) -> Reply {
        if stale { self.with(STALE, HeaderValue::from_static("true")) } else { self }
    }

    pub fn into_response(self) -> Response {
        self.response
    }
}

/// A response of known length and type.
pub(crate) fn json_response(
    status: StatusCode,
    content_type: &'static str,
    body: Vec<u8>,
) -> Response {
    response(status, content_type, Body::from(Bytes::from(body)))
}

fn response(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
