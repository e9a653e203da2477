//! Turns an `OutboundRequest` into an HTTP request: credentials from the URL, and the signature.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bessemer_seam::outbound::{OutboundRequest, Signing};
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use http_body_util::Full;
use percent_encoding::percent_decode_str;

use crate::signature::sign;

const URL_INVALID: &str = "The URL is not a valid http:// or https:// URL";
const SECRET_INVALID: &str = "The signing secret is not base64. Set it to whsec_ followed by the \
                              output of `openssl rand -base64 32`";

/// A request that can be sent more than once.
pub(crate) struct Prepared {
    /// Without user information.
    pub url: Uri,
    pub headers: HeaderMap,
    body: Bytes,
}

impl Prepared {
    /// The error is a sentence for the user.
    pub fn new(request: OutboundRequest) -> Result<Prepared, &'static str> {
        let (url, basic) = split_user(&request.url).ok_or(URL_INVALID)?;
        let mut headers = HeaderMap::with_capacity(request.headers.len() + 6);
        let mut set = |name: &str, value: &str| {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
            header
                .map(|(name, value)| drop(headers.insert(name, value)))
                .ok_or("A header is invalid")
        };
        if let Some(basic) = basic {
            set(AUTHORIZATION.as_str(), &basic)?;
        }
        for (name, value) in &request.headers {
            set(name, value)?;
        }
        // hyper leaves it out for an empty body, which some servers refuse with 411.
        set("content-length", &request.body.len().to_string())?;
        if let Some(Signing { id, secret }) = &request.signing {
            let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            let signature = sign(&secret.0, id, now_s, &request.body).ok_or(SECRET_INVALID)?;
            set("webhook-id", id)?;
            set("webhook-timestamp", &now_s.to_string())?;
            set("webhook-signature", &signature)?;
        }
        Ok(Prepared { url, headers, body: request.body.into() })
    }

    pub fn to_request(&self) -> Request<Full<Bytes>> {
        let mut request = Request::new(Full::new(self.body.clone()));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = self.headers.clone();
        request
    }

    /// Whether no connection still holds a part of the body.
    pub fn is_written(&self) -> bool {
        self.body.is_empty() || self.body.is_unique()
    }
}

/// The host, without the brackets of an IPv6 address.
pub(crate) fn host_of(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// The URL without `user:password@`, and the `Authorization` value that stands for that.
pub(crate) fn split_user(url: &str) -> Option<(Uri, Option<String>)> {
    let url: Uri = url.parse().ok()?;
    url.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
    let Some((user, host)) = url.authority()?.as_str().rsplit_once('@') else {
        return Some((url, None));
    };
    let mut pair: Vec<u8> = percent_decode_str(user).collect();
    if !user.contains(':') {
        pair.push(b':');
    }
    let mut parts = url.clone().into_parts();
    parts.authority = Some(host.parse().ok()?);
    Some((Uri::from_parts(parts).ok()?, Some(format!("Basic {}", BASE64_STANDARD.encode(pair)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_information_moves_into_a_header() {
        for (url, expected, basic) in [
            ("HTTP://example.com/a@b#c", "http://example.com/a@b", None),
            ("https://u:p%40@example.com:1?q", "https://example.com:1/?q", Some("Basic dTpwQA==")),
            ("https://key@example.com", "https://example.com/", Some("Basic a2V5Og==")),
        ] {
            let (url, header) = split_user(url).unwrap();
            assert_eq!((&*url.to_string(), header.as_deref()), (expected, basic));
        }
        assert_eq!(split_user("ftp://example.com"), None);
    }
}
