//! Single attempts of typed operations, for a caller that chooses the node, the idempotency key and
//! the retries itself.
//!
//! Not here: failover and retries (`session.rs`).

use std::time::Duration;

use bessemer_tls::client::Trust;
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use bytes::Bytes;
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};

use crate::errors::refusal;
use crate::exit::{Exit, ended};
use crate::http::{Http, Reply};
use crate::transfer::Transfer;

/// A connection pool of its own, with a token and the timeout of one attempt.
pub struct Single {
    http: Http,
    token: String,
    timeout: Duration,
}

impl Single {
    pub fn new(trust: &Trust, token: &str, timeout: Duration) -> Single {
        Single { http: Http::trusting(trust), token: token.to_owned(), timeout }
    }

    /// Returns a successful response. An error has the API's code if a node refused the request.
    /// `key` is ignored unless the operation takes an idempotency key.
    pub async fn send<O: Routed>(
        &self,
        address: &str,
        mut request: O,
        key: &str,
    ) -> anyhow::Result<Reply> {
        let mut head = Request::builder()
            .method(O::ROUTE.method)
            .uri(bessemer_wire_core::http::path_and_query(&request))
            .header(AUTHORIZATION, format!("Bearer {}", self.token))
            .header(CONTENT_TYPE, "application/json");
        if request.idempotency_key().is_some() {
            head = head.header("Idempotency-Key", key);
        }
        let body = Bytes::from(bessemer_wire_core::http::body(&mut request).unwrap_or_default());
        match self.http.send(address, head.body(body)?, &Transfer::None, self.timeout).await {
            Ok(reply) if reply.status().is_success() => Ok(reply),
            Ok(reply) => Err(refusal(&reply).into()),
            Err(error) => Err(ended(Exit::Unknown, error.to_string())),
        }
    }
}

/// The response of the operation `O` in a successful reply.
pub fn response_of<O: Routed<Response: Object>>(reply: &Reply) -> anyhow::Result<O::Response> {
    crate::session::parse::<O>(reply)
}
