//! Properties that hold for any response and proxy setting. Each function panics on a violation.
//!
//! `tests/fuzz` compiles this file, and those it uses, without the OpenID Connect client.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, UNIX_EPOCH};

use bessemer_model::Millis;
use bessemer_model::limits::{PUSH_DETAIL_BYTES_MAX, RETRY_AFTER_MAX};
use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Uri};
use tokio::io::AsyncReadExt;

use crate::proxy::{Proxy, read_connect_response};
use crate::request::split_user;
use crate::response::{Reply, one_line};
use crate::retry_after::retry_after;

/// Returns 0 for a response, 1 for a `Retry-After` value, and 2 for a proxy with credentials.
pub fn text(bytes: &[u8]) -> Option<u8> {
    let text = String::from_utf8_lossy(bytes);
    let quoted = one_line(&text);
    assert!(quoted.len() <= PUSH_DETAIL_BYTES_MAX && !quoted.contains(char::is_control));
    tunnel(bytes);
    let (first, rest) = text.split_once('\n').unwrap_or((&*text, ""));
    let read = [response(bytes), wait(first, rest), proxy(first, rest)];
    (0..).zip(read).find_map(|(kind, read)| read.map(|()| kind))
}

/// The status is final, and later bytes do not change it.
fn response(bytes: &[u8]) -> Option<()> {
    let status = Reply::salvage(bytes)?.status;
    assert!(!status.is_informational());
    let longer = [bytes, b"\r\n\r\nHTTP/1.1 599 Other\r\n".as_slice()].concat();
    assert_eq!(Reply::salvage(&longer).map(|reply| reply.status), Some(status));
    Some(())
}

/// A wait is bounded, and reads the same when it is written in seconds.
fn wait(value: &str, date: &str) -> Option<()> {
    let read = |value: &str, date: &str| -> Option<Millis> {
        let mut headers = HeaderMap::new();
        headers.insert(RETRY_AFTER, HeaderValue::from_str(value).ok()?);
        headers.insert(DATE, HeaderValue::from_str(date).ok()?);
        retry_after(&headers, UNIX_EPOCH + Duration::from_secs(1_800_000_000))
    };
    let wait = read(value, date)?;
    assert!(wait <= RETRY_AFTER_MAX);
    assert_eq!(read(&(wait.0 / 1000).to_string(), ""), Some(wait));
    Some(())
}

/// No error quotes the URL, and no error page keeps the credentials. The proxy resolves no address.
fn proxy(url: &str, exceptions: &str) -> Option<()> {
    if let Some((bare, _)) = split_user(url) {
        assert!(bare.authority().is_some_and(|authority| !authority.as_str().contains('@')));
    }
    if let Err(why) = Proxy::new(url, &[], true) {
        assert_eq!(Some(why), Proxy::new("", &[], true).err());
    }
    let exceptions: Vec<String> = exceptions.lines().map(str::to_owned).collect();
    let proxy = Proxy::new(url, &exceptions, true).ok()?;
    assert!(proxy.port > 0 && !proxy.host.is_empty());
    for name in exceptions.iter().filter(|name| proxy.resolves(name)) {
        assert!(name.parse::<std::net::IpAddr>().is_err());
        if let Ok(below) = format!("http://a.{name}/").parse::<Uri>() {
            assert!(!proxy.serves(&below), "an exception includes its subdomains");
        }
    }
    let mut reply = Reply::salvage(b"HTTP/1.1 502 Bad Gateway\r\n").expect("it has a status");
    reply.body = [url.as_bytes(), proxy.authorization()?.as_bytes()].concat();
    proxy.redact(&mut reply);
    assert!(reply.body.is_empty());
    Some(())
}

/// The result of `CONNECT` does not depend on the size of reads, and an error is one short line.
fn tunnel(bytes: &[u8]) {
    let read = |at: usize| {
        let (first, rest) = bytes.split_at(at);
        let future = pin!(read_connect_response(AsyncReadExt::chain(first, rest)));
        future.poll(&mut Context::from_waker(Waker::noop()))
    };
    let whole = read(0);
    assert_eq!(read(bytes.len() / 2), whole);
    match whole {
        Poll::Ready(Ok(())) => assert!(bytes.starts_with(b"HTTP/1.")),
        Poll::Ready(Err(why)) => assert!(why.len() <= 100 && !why.contains(char::is_control)),
        Poll::Pending => panic!("reading from memory does not wait"),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn responses_are_bounded_and_proxy_credentials_stay_hidden() {
        check("outbound_text", 0..=2, 2000, super::text);
    }
}
