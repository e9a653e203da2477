//! The EC2 Query protocol: signing, sending and retrying a request, and explaining its errors.
//!
//! Invariant: no message contains credentials, even if the server repeats them.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use bytes::Bytes;
use http::request::Builder;
use http::{Method, StatusCode};
use roxmltree::{Document, Node};
use tokio::time::{Instant, sleep, timeout};
use tracing::dispatcher::{Dispatch, with_default};

use super::account::Account;
use super::jitter;
use crate::http::{Response, Url, excerpt, exchange};

const API_VERSION: &str = "2016-11-15";
const CONTENT_TYPE: (&str, &str) =
    ("content-type", "application/x-www-form-urlencoded; charset=utf-8");
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Pauses before the retries of a request that failed for a transient reason.
const RETRY_PAUSES_MS: [u64; 2] = [250, 1_000];

pub(crate) struct Query<'a> {
    pub action: &'static str,
    pub params: &'a [(&'a str, &'a str)],
    /// For a change: nothing is sent from this time on.
    pub lease_end: Option<Instant>,
}

pub(crate) struct QueryError {
    /// EC2's error code, or empty.
    pub code: String,
    pub message: String,
    is_transient: bool,
}

impl QueryError {
    fn transient(message: String) -> QueryError {
        QueryError { code: String::new(), message, is_transient: true }
    }

    fn lasting(message: String) -> QueryError {
        QueryError { is_transient: false, ..QueryError::transient(message) }
    }
}

impl Query<'_> {
    /// `read` gets the response's root element, and returns `None` if something is missing in it.
    pub(super) async fn send<T>(
        &self,
        account: &Account,
        read: impl Fn(Node<'_, '_>) -> Option<T>,
    ) -> Result<T, QueryError> {
        let mut pauses_ms = RETRY_PAUSES_MS.into_iter();
        let body = loop {
            match (self.send_once(account).await, pauses_ms.next()) {
                (Err(error), Some(pause_ms)) if error.is_transient => {
                    sleep(jitter(Duration::from_millis(pause_ms))).await;
                }
                (result, _) => break result?,
            }
        };
        let (action, document) = (self.action, parse(&body));
        let root = document.as_ref().map(Document::root_element);
        let root = root.filter(|root| root.tag_name().name() == format!("{action}Response"));
        root.and_then(read).ok_or_else(|| {
            QueryError::lasting(format!(
                "The response to {action} is not in EC2's format. Check egress_aws_endpoint"
            ))
        })
    }

    async fn send_once(&self, account: &Account) -> Result<Bytes, QueryError> {
        let region = account.region().await.map_err(QueryError::lasting)?;
        let url = account.endpoint(region).map_err(QueryError::lasting)?;
        let credentials = account.credentials().await.map_err(QueryError::lasting)?;
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", self.action), ("Version", API_VERSION)])
            .extend_pairs(self.params)
            .finish();
        let request = signed(&url, region, &credentials, &body).map_err(|why| {
            QueryError::lasting(format!("Cannot sign the {} request: {why}", self.action))
        })?;
        let unreachable = |why: String| {
            QueryError::transient(format!(
                "EC2 at {} did not answer {}: {why}. Check the route to it and egress_aws_endpoint",
                url.authority, self.action
            ))
        };
        let response = timeout(REQUEST_TIMEOUT, async {
            let stream = url.connect().await.map_err(unreachable)?;
            if self.lease_end.is_some_and(|lease_end| Instant::now() >= lease_end) {
                return Err(QueryError::lasting(format!(
                    "{} was not sent, because the runner's lease ended first",
                    self.action
                )));
            }
            exchange(stream, request, body.into(), RESPONSE_BYTES_MAX).await.map_err(unreachable)
        });
        let response = response.await.map_err(|_| {
            unreachable(format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))
        })??;
        if response.status == StatusCode::OK {
            return Ok(response.body);
        }
        let error = self.explain(&response, &credentials, account.credentials_source());
        if is_about_credentials(&error.code) {
            account.forget_credentials().await;
        }
        Err(error)
    }

    pub(crate) fn explain(
        &self,
        response: &Response,
        credentials: &Credentials,
        source: &str,
    ) -> QueryError {
        let (action, status, document) = (self.action, response.status, parse(&response.body));
        let field = |name: &str| {
            let node = document.as_ref()?.descendants().find(|n| n.tag_name().name() == name)?;
            Some(excerpt(&redact(node.text()?, credentials)))
        };
        let code = field("Code").unwrap_or_default();
        let cause = if code.is_empty() { format!("status {status}") } else { code.clone() };
        let is_throttled = status == StatusCode::TOO_MANY_REQUESTS
            || matches!(&*code, "RequestLimitExceeded" | "Throttling" | "ThrottlingException");
        let message = if is_throttled {
            format!("EC2 is throttling {action} ({cause}). Bessemer retries with backoff")
        } else if status.is_server_error() {
            format!("EC2 failed to serve {action} ({cause}). Bessemer retries with backoff")
        } else if is_about_credentials(&code) {
            format!(
                "EC2 rejected the credentials for {action} ({cause}). Check {source}, the region \
                 and this machine's clock"
            )
        } else if code == "UnauthorizedOperation" {
            format!("EC2 denied {action} ({cause}). Allow ec2:{action} in the IAM policy")
        } else if let Some(detail) = field("Message") {
            format!("EC2 refused {action} ({cause}): {detail}")
        } else {
            format!("EC2 refused {action} ({cause}). Check egress_aws_endpoint")
        };
        QueryError { code, message, is_transient: is_throttled || status.is_server_error() }
    }
}

fn is_about_credentials(code: &str) -> bool {
    matches!(
        code,
        "AuthFailure"
            | "ExpiredToken"
            | "InvalidClientTokenId"
            | "RequestExpired"
            | "SignatureDoesNotMatch"
    )
}

fn redact(text: &str, credentials: &Credentials) -> String {
    let keys = [credentials.secret_access_key(), credentials.access_key_id()];
    let secrets = credentials.session_token().into_iter().chain(keys);
    secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "[redacted]"))
}

/// A POST of `body` with Signature Version 4.
fn signed(
    url: &Url,
    region: &str,
    credentials: &Credentials,
    body: &str,
) -> Result<Builder, String> {
    let identity = credentials.clone().into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name("ec2")
        .time(SystemTime::now())
        .settings(SigningSettings::default())
        .build()
        .map_err(|error| error.to_string())?
        .into();
    let headers = [("host", url.authority.as_str()), CONTENT_TYPE].into_iter();
    let body = SignableBody::Bytes(body.as_bytes());
    let signable = SignableRequest::new("POST", url.target.as_str(), headers, body);
    let signable = signable.map_err(|error| error.to_string())?;
    // At level `trace`, the library would log the session token.
    let output = with_default(&Dispatch::none(), || sign(signable, &params));
    let (instructions, _) = output.map_err(|error| error.to_string())?.into_parts();
    let request = url.request(Method::POST, &url.target).header(CONTENT_TYPE.0, CONTENT_TYPE.1);
    Ok(instructions.headers().fold(request, |request, (name, value)| request.header(name, value)))
}

fn parse(body: &[u8]) -> Option<Document<'_>> {
    Document::parse(std::str::from_utf8(body).ok()?.trim_start()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_deeply_nested_response_does_not_overflow_the_stack() {
        let depth = RESPONSE_BYTES_MAX / "<a></a>".len();
        let xml = "<a>".repeat(depth) + &"</a>".repeat(depth);
        assert_eq!(parse(xml.as_bytes()).expect("it is XML").descendants().count(), depth + 1);
        assert!(parse("<a>".repeat(RESPONSE_BYTES_MAX / 3).as_bytes()).is_none());
    }

    #[test]
    fn nested_entities_are_refused() {
        let entity = |level: u32| format!("<!ENTITY e{} '&e{level};'>", level + 1);
        let entities: String = (0..5_000).map(entity).collect();
        let xml = format!("<!DOCTYPE a [<!ENTITY e0 'x'>{entities}]><a>&e5000;</a>");
        assert!(parse(xml.as_bytes()).is_none());
    }
}
