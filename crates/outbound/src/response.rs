//! Reads what an attempt's result needs from a response: its status, `Retry-After`, and the start of
//! its body.

use std::time::{Duration, SystemTime};

use bessemer_model::Millis;
use bessemer_model::limits::{PUSH_DETAIL_BYTES_MAX, RETRY_AFTER_MAX};
use bessemer_model::push::AttemptResult;
use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout_at};

/// The status decides the result. The body is read only to quote it and to reuse the connection,
/// and only this far and this long.
const BODY_BYTES_MAX: usize = 8 << 10;
const BODY_WAIT_MAX: Duration = Duration::from_millis(500);

/// Also returns whether the body was read to its end.
pub(crate) async fn read(response: Response<Incoming>, deadline: Instant) -> (AttemptResult, bool) {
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
    let result = AttemptResult::Response {
        status: head.status.as_u16(),
        retry_after: retry_after(&head.headers, SystemTime::now()),
        detail: detail(head.status, &start),
    };
    (result, is_whole == Ok(true) && !head.status.is_informational())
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
    let end = (0..=PUSH_DETAIL_BYTES_MAX).rfind(|end| line.is_char_boundary(*end));
    line[..end.unwrap_or(0)].into()
}

/// Seconds, or a date. A date counts from the response's own `Date`, so that clocks need not agree.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Millis> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let value = text(RETRY_AFTER).filter(|value| !value.is_empty())?;
    let seconds = if value.bytes().all(|byte| byte.is_ascii_digit()) {
        value.parse().unwrap_or(u64::MAX)
    } else {
        let sent = text(DATE).and_then(|date| httpdate::parse_http_date(date).ok()).unwrap_or(now);
        let wait = httpdate::parse_http_date(value).ok()?.duration_since(sent).unwrap_or_default();
        wait.as_secs() + u64::from(wait.subsec_nanos() > 0)
    };
    Some(Millis(seconds.saturating_mul(1000)).min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        let later = "Sun, 06 Nov 1994 08:49:37 GMT";
        for (value, date, expected) in [
            ("120", "", Some(120_000)),
            ("99999999999999999999999", "", Some(RETRY_AFTER_MAX.0)),
            (later, "", Some(37_000)),
            (later, "Sun, 06 Nov 1994 08:49:30 GMT", Some(7_000)),
            ("Sat, 05 Nov 1994 08:49:37 GMT", "", Some(0)),
            ("-1", "", None),
            ("soon", "", None),
            ("", "", None),
        ] {
            let headers = [(RETRY_AFTER, value), (DATE, date)];
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
            let found = retry_after(&HeaderMap::from_iter(headers), now);
            assert_eq!(found, expected.map(Millis), "{value}");
        }
    }

    #[test]
    fn a_quoted_body_is_one_short_line() {
        let quoted = |body: &[u8]| detail(StatusCode::BAD_GATEWAY, body);
        assert_eq!(&*quoted(b"\x1b[2J no\r\n\tdatabase \xff"), "[2J no database \u{fffd}");
        assert_eq!(&*quoted(b"\n"), "Bad Gateway");
        assert_eq!(&*quoted("€".repeat(1000).as_bytes()), "€".repeat(85));
    }
}
