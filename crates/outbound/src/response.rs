//! Reads what an attempt's result needs from a response: its status, `Retry-After`, and the start of
//! its body.

use std::time::{Duration, SystemTime};

use bessemer_model::Millis;
use bessemer_model::limits::PUSH_DETAIL_BYTES_MAX;
use bessemer_model::push::AttemptResult;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Version};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout_at};

use crate::retry_after::retry_after;

/// Limits a response's status line and headers.
pub(crate) const HEAD_BYTES_MAX: usize = 32 << 10;
/// The status decides the result. The body is read only to quote it and to reuse the connection,
/// and only this far and this long.
const BODY_BYTES_MAX: usize = 8 << 10;
const BODY_WAIT_MAX: Duration = Duration::from_millis(500);

pub(crate) struct Reply {
    pub status: StatusCode,
    retry_after: Option<Millis>,
    /// Its start, if it is long or slow.
    pub body: Vec<u8>,
}

impl Reply {
    fn new(status: StatusCode, headers: &HeaderMap, body: Vec<u8>) -> Reply {
        Reply { status, retry_after: retry_after(headers, SystemTime::now()), body }
    }

    /// Reads the start of a response that hyper refused, for example for two different
    /// `Content-Length` headers. `None` without a complete line with a final status.
    pub fn salvage(start: &[u8]) -> Option<Reply> {
        let text = String::from_utf8_lossy(start);
        let mut lines = text.trim_start().rsplit_once('\n')?.0.lines().map(str::trim);
        let header = |line: &str| -> Option<(HeaderName, HeaderValue)> {
            let (name, value) = line.split_once(':')?;
            name.trim().parse().ok().zip(value.trim().parse().ok())
        };
        loop {
            let status = status_of(lines.next()?)?;
            let head = lines.by_ref().take_while(|line| !line.is_empty());
            let headers: HeaderMap = head.filter_map(header).collect();
            if !status.is_informational() {
                return Some(Reply::new(status, &headers, Vec::new()));
            }
        }
    }

    pub fn result(&self) -> AttemptResult {
        AttemptResult::Response {
            status: self.status.as_u16(),
            retry_after: self.retry_after,
            detail: detail(self.status, &self.body),
        }
    }
}

/// The status of a response that starts with `text`.
pub(crate) fn status_of(text: &str) -> Option<StatusCode> {
    text.strip_prefix("HTTP/1.")?.split_ascii_whitespace().nth(1)?.parse().ok()
}

/// Whether it is the 408 with which a server closes an idle connection.
pub(crate) fn is_idle_timeout(response: &Response<Incoming>) -> bool {
    let values = response.headers().get_all(CONNECTION).into_iter();
    let mut options = values.filter_map(|value| value.to_str().ok()).flat_map(|it| it.split(','));
    response.status() == StatusCode::REQUEST_TIMEOUT
        && (response.version() == Version::HTTP_10
            || options.any(|option| option.trim().eq_ignore_ascii_case("close")))
}

/// Also returns whether the body was read to its end.
pub(crate) async fn read(response: Response<Incoming>, deadline: Instant) -> (Reply, bool) {
    let (head, mut body) = response.into_parts();
    let mut start = Vec::new();
    let reading = async {
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return false };
            start.extend_from_slice(&frame.into_data().unwrap_or_default());
            if start.len() > BODY_BYTES_MAX {
                return false;
            }
        }
        true
    };
    let is_whole = timeout_at(deadline.min(Instant::now() + BODY_WAIT_MAX), reading).await;
    let reply = Reply::new(head.status, &head.headers, start);
    (reply, is_whole == Ok(true) && !head.status.is_informational())
}

fn detail(status: StatusCode, body: &[u8]) -> Box<str> {
    if status.is_success() {
        return Box::default();
    }
    if status.is_redirection() {
        return "Redirects are not followed. Subscribe the final URL".into();
    }
    match one_line(&String::from_utf8_lossy(body)) {
        quoted if quoted.is_empty() => status.canonical_reason().unwrap_or("No reason").into(),
        quoted => quoted,
    }
}

/// At most `PUSH_DETAIL_BYTES_MAX` bytes of `text`, without control characters.
pub(crate) fn one_line(text: &str) -> Box<str> {
    let words = text.split(|c: char| c.is_control() || c.is_whitespace());
    let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    bessemer_model::text::abridged(&line, PUSH_DETAIL_BYTES_MAX).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_body_is_one_short_line() {
        let quoted = |body: &[u8]| detail(StatusCode::BAD_GATEWAY, body);
        assert_eq!(&*quoted(b"\x1b[2J no\r\n\tdatabase \xff"), "[2J no database \u{fffd}");
        assert_eq!(&*quoted(b"\n"), "Bad Gateway");
        assert_eq!(&*quoted("€".repeat(1000).as_bytes()), "€".repeat(84) + "…");
    }
}
