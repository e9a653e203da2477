//! Where a browser's request comes from: the check against cross-site request forgery, and whether
//! the browser uses TLS.

use bessemer_service::{Denial, ServiceError};
use http::HeaderMap;
use http::request::Parts;

/// A request extension: the connection uses TLS.
#[derive(Clone, Copy)]
pub(crate) struct OverTls;

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Refuses with `Forbidden` unless a script of the console's own origin sent the request.
///
/// A link or a form cannot set `X-Bessemer-Console`, and a script of another origin needs a CORS
/// preflight for it, which is never granted. The browser's own headers are checked as well, in case
/// a proxy grants one. `SameSite` alone would admit other ports and sibling domains.
pub(super) fn check(headers: &HeaderMap) -> Result<(), ServiceError> {
    let is_own = match (text(headers, "sec-fetch-site"), text(headers, "origin")) {
        (Some(site), _) => site == "same-origin",
        // Browsers send `Sec-Fetch-Site` only over TLS and to loopback.
        (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, authority)| {
            let hosts = ["host", "x-forwarded-host"].map(|name| text(headers, name));
            hosts.into_iter().flatten().any(|host| host.eq_ignore_ascii_case(authority))
        }),
        (None, None) => true,
    };
    let is_console = is_own && text(headers, "x-bessemer-console") == Some("1");
    is_console.then_some(()).ok_or(ServiceError::Forbidden(Denial::NotConsole))
}

/// Whether the browser uses TLS, to this node or to a proxy in front of it. A client that forges
/// these headers only restricts its own cookie.
pub(super) fn is_secure(head: &Parts) -> bool {
    let is_https = |name: &str| text(&head.headers, name).is_some_and(|v| v.starts_with("https"));
    head.extensions.get::<OverTls>().is_some()
        || is_https("origin")
        || is_https("x-forwarded-proto")
}
