//! What a worker may set in the response to a route's request.
//!
//! Invariant: routes share their origin with the API and the console, so no allowed header affects
//! another URL, sets a cookie, relaxes the content security policy or changes the framing.

use crate::limits::CONTENT_TYPE_BYTES_MAX;

/// The headers that a worker may set, besides the content type.
pub const HEADERS: [&str; 16] = [
    "access-control-allow-headers",
    "access-control-allow-methods",
    "access-control-allow-origin",
    "access-control-expose-headers",
    "access-control-max-age",
    "allow",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "etag",
    "expires",
    "last-modified",
    "location",
    "retry-after",
    "vary",
];

/// The entry of `HEADERS` for a name in any case.
pub fn allowed_header(name: &str) -> Option<&'static str> {
    HEADERS.into_iter().find(|allowed| allowed.eq_ignore_ascii_case(name))
}

/// Whether it has no control characters, such as line breaks.
pub fn is_header_value(text: &str) -> bool {
    !text.bytes().any(|byte| byte.is_ascii_control())
}

/// Whether it is one media type, with or without parameters.
pub fn is_content_type(text: &str) -> bool {
    let is_token = |part: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&^_.+-".contains(&byte);
        !part.is_empty() && part.bytes().all(is_allowed)
    };
    let essence = text.split(';').next().unwrap_or_default().trim_end();
    text.len() <= CONTENT_TYPE_BYTES_MAX
        && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        && essence.split_once('/').is_some_and(|(main, sub)| is_token(main) && is_token(sub))
}
