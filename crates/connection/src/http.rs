//! One attempt of a request, through hyper-util's pooled HTTP/1.1 client.
//!
//! Not here: failover and retries (`session.rs`).
//! Invariant: a failure says whether the node can have received the whole request.

use std::error::Error;
use std::fmt;
use std::sync::PoisonError;
use std::time::Duration;

use bessemer_tls::client::{Connector, TlsFailed, Trust};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

use super::transfer::{self, Sending, Transfer};

/// Far above the largest response, which is 100 messages of the largest request.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// A response with any status.
pub type Reply = Response<Bytes>;

/// Why there is no response.
#[derive(Debug)]
pub enum CallError {
    /// The node was not reached: not applied.
    NotSent(String),
    /// The node's certificate was refused, or it does not use TLS: not applied.
    Tls(String),
    /// The connection broke or timed out before an upload was complete: not applied.
    Incomplete(String),
    /// The connection broke or timed out after sending began: may have been applied.
    Lost(String),
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (CallError::NotSent(why)
        | CallError::Tls(why)
        | CallError::Incomplete(why)
        | CallError::Lost(why)) = self;
        f.write_str(why)
    }
}

/// A connection pool. It uses no proxy, follows no redirect, and never sends a request twice.
#[derive(Clone)]
pub struct Http {
    pool: Client<Connector, Sending>,
    connector: Connector,
}

impl Default for Http {
    fn default() -> Http {
        Http::new()
    }
}

impl Http {
    /// Trusts the system's CAs.
    pub fn new() -> Http {
        Http::trusting(&Trust::default())
    }

    pub fn trusting(trust: &Trust) -> Http {
        Http::with(Connector::http1(trust.clone()))
    }

    fn with(connector: Connector) -> Http {
        Http { pool: Client::builder(TokioExecutor::new()).build(connector.clone()), connector }
    }

    /// After a failure at `address`: a new connection lets a load balancer, or a name with several
    /// addresses, lead to another node.
    pub fn leave(&mut self, address: &str) {
        if let Ok(url) = url(address).parse() {
            self.connector.leave(&url);
        }
        *self = Http::with(self.connector.clone());
    }

    /// Sends `request`, whose URI is a path and query, to `address`; see `url`.
    pub async fn send(
        &self,
        address: &str,
        mut request: Request<Bytes>,
        transfer: &Transfer,
        timeout: Duration,
    ) -> Result<Reply, CallError> {
        let uri = format!("{}{}", url(address), request.uri()).parse();
        *request.uri_mut() = uri.map_err(|e| CallError::NotSent(format!("{address}: {e}")))?;
        let (request, progress) = transfer::attach(request, transfer);
        let exchange = async {
            let (head, body) = self.pool.request(request).await?.into_parts();
            let body = match transfer {
                Transfer::Download(file) if head.status.is_success() => {
                    transfer::receive(body, file).await.map(|()| Bytes::new()).map_err(Into::into)
                }
                Transfer::Stream(unread) if head.status.is_success() => {
                    *unread.lock().unwrap_or_else(PoisonError::into_inner) = Some(body);
                    Ok(Bytes::new())
                }
                _ => Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map(|b| b.to_bytes()),
            };
            Ok::<_, hyper_util::client::legacy::Error>(body.map(|b| Reply::from_parts(head, b)))
        };
        let result = tokio::time::timeout(timeout, exchange).await;
        let failed = if progress.end() { CallError::Lost } else { CallError::Incomplete };
        let broken =
            |e: &dyn Error| failed(format!("the connection to {address} broke: {}", root(e)));
        match result {
            Ok(Ok(response)) => response.map_err(|e| broken(&*e)),
            Ok(Err(e)) if e.source().is_some_and(|cause| cause.is::<TlsFailed>()) => {
                Err(CallError::Tls(format!("{address}: {}", root(&e))))
            }
            Ok(Err(e)) if e.is_connect() || was_not_started(&e) => {
                Err(CallError::NotSent(format!("{address}: {}", root(&e))))
            }
            Ok(Err(e)) => Err(broken(&e)),
            Err(_) => Err(failed(format!("{address} did not respond within {timeout:?}"))),
        }
    }
}

/// The URL of an address, which is `https://host:port`, or `host:port` for clear text.
pub fn url(address: &str) -> String {
    if address.contains("://") { address.to_owned() } else { format!("http://{address}") }
}

pub fn is_tls(address: &str) -> bool {
    address.starts_with("https://")
}

/// Whether the connection closed before hyper began to write the request.
fn was_not_started(error: &dyn Error) -> bool {
    error.source().and_then(|cause| cause.downcast_ref()).is_some_and(hyper::Error::is_canceled)
}

/// The innermost cause; the outer ones name only layers of the library.
fn root(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root)
}
