//! The HTTP client of the `openidconnect` crate.
//!
//! Invariants: every request uses TLS, unless both the issuer and the endpoint are on loopback;
//! redirects are not followed; responses are bounded in time and size.

use std::io;
use std::time::Duration;

use bessemer_seam::BoxFuture;
use openidconnect::url::{Host, Url};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};

use crate::client::HttpOutbound;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Transport {
    pub client: HttpOutbound,
    pub allows_loopback_http: bool,
}

/// Whether no network sees the requests to `url` in clear text.
pub(super) fn is_protected(url: &Url, allows_loopback_http: bool) -> bool {
    let is_loopback = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    });
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback && allows_loopback_http)
}

impl Transport {
    /// For each endpoint that the provider names.
    pub fn check(&self, url: &Url) -> io::Result<()> {
        match is_protected(url, self.allows_loopback_http) {
            true => Ok(()),
            false => Err(io::Error::other("the provider's endpoint is not an https:// URL")),
        }
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = io::Error;
    type Future = BoxFuture<'c, io::Result<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            self.check(&Url::parse(&request.uri().to_string()).map_err(io::Error::other)?)?;
            let response = self.client.fetch(request, REQUEST_TIMEOUT, RESPONSE_BYTES_MAX).await;
            response.map_err(io::Error::other)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clear_text_is_only_for_loopback() {
        for (url, expected) in [
            ("https://id.example", [true, true]),
            ("http://localhost:1", [false, true]),
            ("http://[::1]", [false, true]),
            ("http://localhost.example", [false, false]),
            ("http://127.0.0.1@id.example", [false, false]),
            ("javascript://localhost/", [false, false]),
        ] {
            let parsed = Url::parse(url).unwrap();
            assert_eq!([false, true].map(|http| is_protected(&parsed, http)), expected, "{url}");
        }
    }
}
