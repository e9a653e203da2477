//! Compression of the console's files and of its API responses.

use std::io::Write;
use std::ops::RangeInclusive;

use axum::body::{Body, to_bytes};
use axum::response::Response;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body::Body as _;

use super::items;

/// A smaller response gains little, and a larger one would hold its thread for milliseconds.
const JSON_BYTES: RangeInclusive<u64> = 1_024..=262_144;

/// Source: RFC 9110, section 12.5.3.
pub(super) fn is_accepted(request: &HeaderMap) -> bool {
    items(request, ACCEPT_ENCODING).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
        let weight = weight.trim().strip_prefix("q=").and_then(|weight| weight.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
    })
}

pub(super) fn compress(bytes: &[u8], level: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.expect("writing to memory cannot fail")
}

/// Compresses `response` if it is JSON of `JSON_BYTES`. A stream has no exact size, so it stays.
pub(super) async fn json(response: Response) -> Response {
    let is_json = response.headers().get(CONTENT_TYPE).is_some_and(|v| v == "application/json");
    let fits = response.body().size_hint().exact().is_some_and(|size| JSON_BYTES.contains(&size));
    if !(is_json && fits) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.expect("a body of exact size is in memory");
    let compressed = compress(&bytes, Compression::new(3));
    head.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    head.headers.insert(CONTENT_LENGTH, compressed.len().into());
    Response::from_parts(head, Body::from(compressed))
}
