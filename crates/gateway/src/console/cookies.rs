//! Reads and writes the console's cookies, whose values are base64.
//!
//! Invariant: only URLs directly below `/ui/` set them. They have no `Path`, so the browser limits
//! them to that directory, including any prefix that a proxy adds.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderValue;
use http::header::COOKIE;
use http::request::Parts;

use super::origin;

pub(crate) fn get(head: &Parts, name: &str) -> Option<Vec<u8>> {
    let start = format!("{name}=");
    // Another program's cookie on the same host need not be ASCII.
    let headers = head.headers.get_all(COOKIE).into_iter();
    let mut cookies = headers.flat_map(|all| all.as_bytes().split(|byte| *byte == b';'));
    let value = cookies.find_map(|one| one.trim_ascii().strip_prefix(start.as_bytes()))?;
    URL_SAFE_NO_PAD.decode(value).ok()
}

/// A `Set-Cookie` value for the response to `head`.
pub(crate) fn set(head: &Parts, name: &str, value: &[u8], age_s: u64) -> HeaderValue {
    let value = URL_SAFE_NO_PAD.encode(value);
    let secure = if origin::is_secure(head) { "; Secure" } else { "" };
    let text = format!("{name}={value}; Max-Age={age_s}; HttpOnly; SameSite=Strict{secure}");
    HeaderValue::from_str(&text).expect("the names and base64 are ASCII")
}

pub(super) fn delete(head: &Parts, name: &str) -> HeaderValue {
    set(head, name, &[], 0)
}
