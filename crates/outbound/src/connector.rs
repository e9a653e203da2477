//! Opens connections to allowed addresses, directly or through the proxy, with TLS for `https`.
//!
//! A direct connection uses exactly the addresses that were checked, so a name that changes its
//! answer gains nothing. The proxy gets the name, and resolves it again.

use std::error::Error;
use std::fmt;
use std::future::{Ready, ready};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_model::ProjectId;
use bessemer_seam::BoxFuture;
use bessemer_tls::Stream;
use bessemer_tls::web::WebTls;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tower_service::Service;

use crate::address::{AddressPolicy, Restricted};
use crate::destinations::Destinations;
use crate::proxy::Proxy;
use crate::request::{host_of, is_https};
use crate::resolver::Resolver;
use crate::socket::Socket;

/// Limits the TCP connect and the TLS handshake, each. The pool finishes a connection in the
/// background if its request has found another, and no request's timeout covers that.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the TCP connect to an address that is not the name's last.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(3);
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// The request that needs a connection.
#[derive(Clone)]
pub(crate) struct Asker {
    pub project: ProjectId,
    pub timeout: Duration,
}

impl Asker {
    /// How long a lookup may wait to start. Most of the timeout is left for the receiver.
    fn lookup_wait(&self) -> Duration {
        self.timeout / 4
    }
}

tokio::task_local! {
    /// hyper passes only the URL to a connector, but calls it from the request's own future.
    pub(crate) static ASKER: Asker;
}

/// Why no connection was opened. Nothing was sent. Displays as a sentence for the user.
#[derive(Clone, Debug)]
pub(crate) enum ConnectError {
    Denied(Restricted),
    /// By the project's egress settings, or the node's private networks.
    DeniedByEgress,
    Unresolved,
    /// The node cannot check a name that the proxy might resolve.
    UnresolvedForProxy,
    /// Other lookups held the threads, so this one did not start.
    LookupsBusy,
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
            ConnectError::DeniedByEgress => f.write_str(
                "The egress rules do not allow this host and port, or the host has only IPv6 \
                 addresses. See `bessemer egress rules list`",
            ),
            ConnectError::Unresolved => f.write_str("The host name could not be resolved"),
            ConnectError::UnresolvedForProxy => f.write_str(
                "The host name could not be resolved. If only the proxy can resolve it, ask the \
                 operator to set push_proxy_resolves_names",
            ),
            ConnectError::LookupsBusy => f.write_str("Too many name lookups are in progress"),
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
    pub policy: Arc<AddressPolicy>,
    pub proxy: Option<Arc<Proxy>>,
    pub tls: Arc<WebTls>,
    pub source: Option<IpAddr>,
    pub destinations: Destinations,
    /// Each open connection holds one. `None` for connections that end with their request.
    pub pool_slots: Option<Arc<Semaphore>>,
}

impl Connector {
    async fn connect(self, url: Uri, asker: Asker) -> Result<Socket, ConnectError> {
        let slot = self.pool_slots.clone().map(Semaphore::try_acquire_owned).transpose();
        let slot = slot.map_err(|_| ConnectError::PoolFull)?;
        let host = host_of(&url);
        let port = url.port_u16().unwrap_or(if is_https(&url) { 443 } else { 80 });
        let proxy = self.proxy.as_deref().filter(|proxy| proxy.serves(&url));
        let mut socket = match proxy {
            Some(proxy) => {
                if !proxy.resolves(host) {
                    self.check_for_proxy(host, port, &asker).await?;
                }
                self.open_proxy(proxy, &asker).await?
            }
            None => {
                let found =
                    self.resolver.resolve(&asker.project, host, asker.lookup_wait()).await?;
                self.open(port, rounds(&self.allowed(found, port)?, asker.timeout)).await?
            }
        };
        if !is_https(&url) {
            return Ok(Socket::new(Stream::Clear(socket), slot, proxy.is_some()));
        }
        let handshake = async {
            if let Some(proxy) = proxy {
                let target = format!("{}:{port}", url.host().unwrap_or_default());
                proxy.tunnel(&mut socket, &target).await?;
            }
            self.tls.handshake(host, socket).await
        };
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await;
        let stream = stream.unwrap_or_else(|_| Err("the TLS handshake timed out".to_owned()));
        Ok(Socket::new(stream.map_err(ConnectError::Failed)?, slot, false))
    }

    /// Those of `addresses` that may be connected to, at least one.
    fn allowed(&self, mut addresses: Vec<IpAddr>, port: u16) -> Result<Vec<IpAddr>, ConnectError> {
        let denied = addresses.iter().find_map(|address| self.policy.check(*address).err());
        addresses.retain(|address| self.policy.check(*address).is_ok());
        if let Some(range) = denied.filter(|_| addresses.is_empty()) {
            return Err(ConnectError::Denied(range));
        }
        let addresses = self.destinations.filter(addresses, port);
        if addresses.is_empty() { Err(ConnectError::DeniedByEgress) } else { Ok(addresses) }
    }

    /// The proxy may choose any address of `host`, so all of them must be allowed.
    async fn check_for_proxy(
        &self,
        host: &str,
        port: u16,
        asker: &Asker,
    ) -> Result<(), ConnectError> {
        match self.resolver.resolve(&asker.project, host, asker.lookup_wait()).await {
            Err(ConnectError::Unresolved) => Err(ConnectError::UnresolvedForProxy),
            found => found?.into_iter().try_for_each(|one| self.allowed(vec![one], port).map(drop)),
        }
    }

    /// The operator chose the proxy, so the address policy does not apply to it.
    async fn open_proxy(&self, proxy: &Proxy, asker: &Asker) -> Result<TcpStream, ConnectError> {
        let failed = |error| match error {
            ConnectError::Unresolved => {
                ConnectError::Failed("the proxy's name could not be resolved".to_owned())
            }
            ConnectError::Failed(why) => {
                ConnectError::Failed(format!("the proxy is unreachable: {why}"))
            }
            other => other,
        };
        let found = self.resolver.resolve(&asker.project, &proxy.host, asker.lookup_wait()).await;
        self.open(proxy.port, rounds(&found.map_err(failed)?, asker.timeout)).await.map_err(failed)
    }

    async fn open(&self, port: u16, rounds: Vec<Round>) -> Result<TcpStream, ConnectError> {
        // With a name in the URL, hyper connects only to what the round answers.
        let url: Uri = format!("http://round:{port}").parse().expect("any port makes a valid URL");
        let mut failure = ConnectError::Unresolved;
        for round in rounds {
            let timeout = round.timeout;
            let mut tcp = HttpConnector::new_with_resolver(round);
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            tcp.set_local_address(self.source);
            tcp.set_connect_timeout(Some(timeout));
            match tcp.call(url.clone()).await {
                Ok(socket) => {
                    let socket = socket.into_inner();
                    if self.source.is_some() {
                        // See `socket.rs`.
                        socket
                            .set_zero_linger()
                            .map_err(|it| ConnectError::Failed(it.to_string()))?;
                    }
                    return Ok(socket);
                }
                Err(error) => {
                    let cause = causes(&error).last().unwrap_or(&error);
                    failure = ConnectError::Failed(cause.to_string());
                }
            }
        }
        Err(failure)
    }
}

/// At most one address of each family. hyper tries the second if the first is slow.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Round {
    addresses: Vec<IpAddr>,
    timeout: Duration,
}

/// Divides `CONNECT_TIMEOUT` so that an address that never answers leaves time for the next one
/// within `request_timeout`. The last round gets the rest.
fn rounds(addresses: &[IpAddr], request_timeout: Duration) -> Vec<Round> {
    let addresses = &addresses[..addresses.len().min(ADDRESSES_MAX)];
    let is_preferred = |address: &IpAddr| address.is_ipv4() == addresses[0].is_ipv4();
    let (preferred, others): (Vec<_>, Vec<_>) = addresses.iter().copied().partition(is_preferred);
    let count = preferred.len().max(others.len());
    let each = ADDRESS_TIMEOUT.min(request_timeout / 3).min(CONNECT_TIMEOUT / count.max(1) as u32);
    let round = |at: usize| Round {
        addresses: preferred.get(at).into_iter().chain(others.get(at)).copied().collect(),
        timeout: if at + 1 < count { each } else { CONNECT_TIMEOUT - each * at as u32 },
    };
    (0..count).map(round).collect()
}

/// As hyper's resolver, a round answers with its own addresses.
impl Service<Name> for Round {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = ConnectError;
    type Future = Ready<Result<Self::Response, ConnectError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        let addresses = self.addresses.iter().map(|address| SocketAddr::new(*address, 0));
        ready(Ok(addresses.collect::<Vec<_>>().into_iter()))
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
        let connecting = self.clone().connect(url, ASKER.with(Asker::clone));
        Box::pin(async move { connecting.await.map(TokioIo::new) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_never_answers_leaves_time_for_the_next() {
        let v4 = |last: u8| IpAddr::from([127, 0, 0, last]);
        let timeouts_ms = |count: u8, request_ms| -> Vec<u128> {
            let addresses: Vec<_> = (1..=count).map(v4).collect();
            let found = rounds(&addresses, Duration::from_millis(request_ms));
            found.iter().map(|round| round.timeout.as_millis()).collect()
        };
        assert_eq!(timeouts_ms(1, 10_000), [30_000]);
        assert_eq!(timeouts_ms(3, 10_000), [3_000, 3_000, 24_000]);
        assert_eq!(timeouts_ms(2, 900), [300, 29_700]);
        assert_eq!(timeouts_ms(16, 300_000), [1_875; 16]);

        let v6 = IpAddr::from(std::net::Ipv6Addr::LOCALHOST);
        let mixed = rounds(&[v6, v4(1), v4(2)], CONNECT_TIMEOUT);
        let addresses: Vec<_> = mixed.into_iter().map(|round| round.addresses).collect();
        assert_eq!(addresses, [vec![v6, v4(1)], vec![v4(2)]]);
    }
}
