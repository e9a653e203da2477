//! What a web application behind a route cannot do itself: answer a CORS preflight, which has no
//! token, and redirect to its own paths, whose prefix it does not know.
//!
//! Invariants: a preflight starts no task and allows no cookies, so the request that follows still
//! needs a token; only the worker's own headers let a page read a response.

use axum::response::Response;
use bessemer_model::route::RouteKey;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD,
    AUTHORIZATION, LOCATION, ORIGIN,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};

use super::PREFIX;
use super::request::tokens_in_url;

/// A redirect to here means Bessemer's API, even on a route for `/*`.
const API_PREFIX: &str = "/v1/projects/";
const PREFLIGHT_MAX_AGE_SECS: u32 = 600;

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

/// The method that a preflight without a token asks for.
pub(super) fn preflight_method(head: &Parts) -> Option<&str> {
    let is_preflight = head.method == Method::OPTIONS
        && head.headers.contains_key(ORIGIN)
        && !head.headers.contains_key(AUTHORIZATION)
        && tokens_in_url(head).next().is_none();
    if is_preflight { header(head, "access-control-request-method") } else { None }
}

/// Allows the method and the headers that a preflight asks for.
pub(super) fn allow(head: &Parts) -> Response {
    let mut response: Response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from(PREFLIGHT_MAX_AGE_SECS));
    for (requested, allowed) in [
        (ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_ALLOW_METHODS),
        (ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_ALLOW_HEADERS),
    ] {
        if let Some(value) = head.headers.get(requested) {
            headers.insert(allowed, value.clone());
        }
    }
    response
}

/// Makes a `Location` that names a path of `route` lead there.
pub(super) fn relocate(response: &mut Response, head: &Parts, route: &RouteKey) {
    if let Some(location) = response.headers_mut().get_mut(LOCATION)
        && let Some(own) = location.to_str().ok().and_then(|url| own_location(url, head, route))
        && let Ok(value) = HeaderValue::from_str(&own)
    {
        *location = value;
    }
}

/// Relative to the request, so that it also holds behind a proxy that hides `/r/{project}`.
fn own_location(url: &str, head: &Parts, route: &RouteKey) -> Option<String> {
    let target = without_origin(url, head).unwrap_or(url);
    let (path, requested) = (target.split(['?', '#']).next()?, head.uri.path());
    let project = requested.strip_prefix(PREFIX)?.split('/').next()?;
    let base = format!("{PREFIX}{project}/");
    let is_elsewhere = ["//", API_PREFIX, base.as_str()].into_iter().any(|it| path.starts_with(it));
    if is_elsewhere || !route.matches_path(path) {
        return None;
    }
    Some(match requested.strip_prefix(base.as_str()).map(|rest| rest.matches('/').count()) {
        None => format!("./{project}{target}"),
        Some(0) => format!(".{target}"),
        Some(depth) => format!("{}..{target}", "../".repeat(depth - 1)),
    })
}

/// The rest of a URL with the request's host. Unless a proxy names the scheme, a framework has
/// guessed it.
fn without_origin<'a>(url: &'a str, head: &Parts) -> Option<&'a str> {
    let (scheme, rest) = url.split_once("://")?;
    let is_same = matches!(scheme, "http" | "https")
        && header(head, "x-forwarded-proto").is_none_or(|known| known == scheme);
    rest.strip_prefix(header(head, "host")?).filter(|_| is_same)
}
