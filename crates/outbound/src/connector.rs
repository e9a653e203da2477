//! Opens connections to allowed addresses, with TLS for `https`.

use std::error::Error;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_seam::BoxFuture;
use bessemer_tls::Stream;
use bessemer_tls::web::WebTls;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::sync::Semaphore;
use tower_service::Service;

use crate::address::Restricted;
use crate::resolver::Resolver;
use crate::socket::Socket;

/// Limits the TCP connect and the TLS handshake, each. The pool finishes a connection in the
/// background if its request has found another, and no request's timeout covers that.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Why no connection was opened. Nothing was sent. Displays as a sentence for the user.
#[derive(Clone, Debug)]
pub(crate) enum ConnectError {
    Denied(Restricted),
    Unresolved,
    /// The pool may hold no more connections.
    PoolFull,
    Failed(String),
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The address itself would show a tenant the operator's internal names.
            ConnectError::Denied(range) => write!(
                f,
                "The host has {range} address, which is denied. Ask the operator to add its \
                 network to push_allow_networks"
            ),
            ConnectError::Unresolved => f.write_str("The host name could not be resolved"),
            ConnectError::PoolFull => f.write_str("The connection pool is full"),
            ConnectError::Failed(why) => write!(f, "Cannot connect: {why}"),
        }
    }
}

impl Error for ConnectError {}

/// `error` and its sources, the outermost first.
pub(crate) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

#[derive(Clone)]
pub(crate) struct Connector {
    pub resolver: Resolver,
    pub tls: Arc<WebTls>,
    pub source: Option<IpAddr>,
    /// Each open connection holds one. `None` for connections that end with their request.
    pub pool_slots: Option<Arc<Semaphore>>,
}

impl Connector {
    async fn connect(self, url: Uri) -> Result<Socket, ConnectError> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        // hyper does not pass a literal address to the resolver.
        if let Ok(address) = host.parse() {
            self.resolver.policy.check(address).map_err(ConnectError::Denied)?;
        }
        let slot = self.pool_slots.map(Semaphore::try_acquire_owned).transpose();
        let slot = slot.map_err(|_| ConnectError::PoolFull)?;
        let mut tcp = HttpConnector::new_with_resolver(self.resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_local_address(self.source);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let socket = tcp.call(url.clone()).await.map_err(|error| {
            let cause = causes(&error).last().unwrap_or(&error);
            let known = cause.downcast_ref::<ConnectError>().cloned();
            known.unwrap_or_else(|| ConnectError::Failed(cause.to_string()))
        })?;
        if url.scheme_str() != Some("https") {
            return Ok(Socket::new(Stream::Clear(socket.into_inner()), slot));
        }
        let handshake = self.tls.handshake(host, socket.into_inner());
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await;
        let stream = stream.unwrap_or_else(|_| Err("the TLS handshake timed out".to_owned()));
        Ok(Socket::new(stream.map_err(ConnectError::Failed)?, slot))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<TokioIo<Socket>, ConnectError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connecting = self.clone().connect(url);
        Box::pin(async move { connecting.await.map(TokioIo::new) })
    }
}
