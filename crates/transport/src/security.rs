//! Authenticates peer connections, by mutual TLS or by the admin token in clear text.
//!
//! The first byte tells the two apart, so that a cluster can move to TLS node by node.
//! Invariant: every open connection satisfies the current policy; a new policy closes the others.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use bessemer_model::NodeId;
use bessemer_seam::net::Channel;
use bessemer_tls::Stream;
use bessemer_tls::handshakes::{Failure, Failures, Reason, starts_with_tls};
use bessemer_tls::peer::{Peer, PeerTls};
use rustix::net::{Shutdown, shutdown};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::greeting::{PeerKeys, grant_channel, introduce, meet, request_channel};

/// Which of clear text and TLS a node uses. Nodes one step apart can communicate.
#[derive(Clone, Default)]
pub enum Policy {
    #[default]
    Clear,
    /// Accepts both, connects in clear text.
    Accept(Arc<PeerTls>),
    /// Accepts both, connects with TLS.
    Prefer(Arc<PeerTls>),
    Require(Arc<PeerTls>),
}

impl Policy {
    fn tls(&self) -> Option<&PeerTls> {
        match self {
            Policy::Clear => None,
            Policy::Accept(tls) | Policy::Prefer(tls) | Policy::Require(tls) => Some(tls),
        }
    }

    fn allows_clear_text(&self, is_outbound: bool) -> bool {
        match self {
            Policy::Clear | Policy::Accept(_) => true,
            Policy::Prefer(_) => !is_outbound,
            Policy::Require(_) => false,
        }
    }

    fn allows(&self, connection: &Open) -> bool {
        match &connection.peer {
            Some(peer) => self.tls().is_some_and(|tls| tls.trusts(peer)),
            None => self.allows_clear_text(connection.is_outbound),
        }
    }
}

/// A node's credentials and policy, and the connections that they admitted.
pub struct Security {
    keys: PeerKeys,
    state: Mutex<State>,
    failures: Arc<Failures>,
}

#[derive(Default)]
struct State {
    policy: Arc<Policy>,
    connections: Vec<Weak<Open>>,
}

impl Security {
    /// Starts with `Policy::Clear`.
    pub fn new(keys: PeerKeys) -> Arc<Security> {
        let failures = Arc::new(Failures::new("peer"));
        Arc::new(Security { keys, state: Mutex::default(), failures })
    }

    /// Replaces the policy, and closes the connections that it does not allow.
    pub fn set_policy(&self, policy: Policy) {
        let policy = Arc::new(policy);
        lock(&self.state).policy = policy.clone();
        let mut refused = self.open();
        refused.retain(|open| !policy.allows(open));
        refused.iter().for_each(|open| open.revoke());
        if !refused.is_empty() {
            let connections = refused.len();
            tracing::info!(connections, "closed peer connections to apply the new TLS settings");
        }
    }

    pub fn failures(&self) -> &Arc<Failures> {
        &self.failures
    }

    /// The number of open connections that use TLS, or that do not.
    pub fn connections(&self, is_tls: bool) -> usize {
        self.open().iter().filter(|open| open.peer.is_some() == is_tls).count()
    }

    fn open(&self) -> Vec<Arc<Open>> {
        let state = lock(&self.state);
        let all = state.connections.iter().filter_map(Weak::upgrade);
        all.filter(|open| !open.is_revoked.load(Ordering::Relaxed)).collect()
    }

    /// Authenticates a connection that this node opened to `node`.
    pub(crate) async fn connect(
        &self,
        mut socket: TcpStream,
        node: NodeId,
        channel: Channel,
    ) -> io::Result<Connection> {
        let (policy, address) = (lock(&self.state).policy.clone(), socket.peer_addr()?);
        let handshake = async {
            match policy.tls().filter(|_| !policy.allows_clear_text(true)) {
                Some(tls) => {
                    let (mut stream, peer) = tls.connect(socket, node.0).await?;
                    request_channel(&mut stream, channel).await.map_err(failed)?;
                    Ok((stream, Some(peer)))
                }
                None => {
                    introduce(&mut socket, channel, &self.keys).await.map_err(failed)?;
                    Ok((Stream::Clear(socket), None))
                }
            }
        };
        let (stream, peer) = handshake.await.inspect_err(|e| self.failures.report(address, e))?;
        Ok(self.register(&policy, stream, peer, address, true)?)
    }

    /// Authenticates an accepted connection; `None` if it closes without a byte.
    pub(crate) async fn accept(
        &self,
        mut socket: TcpStream,
        address: SocketAddr,
    ) -> Result<Option<(Channel, Connection)>, Failure> {
        let Some(is_tls) = starts_with_tls(&socket).await else { return Ok(None) };
        let policy = lock(&self.state).policy.clone();
        let (channel, stream, peer) = if is_tls {
            let why = "the peer uses TLS, but this node has no peer_tls_cert_file";
            let tls = policy.tls().ok_or_else(|| Failure::new(Reason::Other, why))?;
            let (mut stream, peer) = tls.accept(socket).await?;
            (grant_channel(&mut stream).await.map_err(failed)?, stream, Some(peer))
        } else if policy.allows_clear_text(false) {
            (meet(&mut socket, &self.keys).await.map_err(failed)?, Stream::Clear(socket), None)
        } else {
            let why = "the peer uses clear text, but peer_tls_mode is require. Give the peer a \
                       certificate, and set its peer_tls_mode to prefer or require";
            return Err(Failure::new(Reason::Plaintext, why));
        };
        Ok(Some((channel, self.register(&policy, stream, peer, address, false)?)))
    }

    /// Records a connection whose handshake used `policy`, which may have been replaced since.
    fn register(
        &self,
        policy: &Arc<Policy>,
        stream: Stream,
        peer: Option<Peer>,
        address: SocketAddr,
        is_outbound: bool,
    ) -> Result<Connection, Failure> {
        let open = Arc::new(Open {
            stream: Mutex::new(stream),
            peer,
            address,
            is_outbound,
            is_revoked: AtomicBool::new(false),
            failures: self.failures.clone(),
        });
        let mut state = lock(&self.state);
        if !Arc::ptr_eq(policy, &state.policy) && !state.policy.allows(&open) {
            return Err(Failure::new(Reason::Other, REVOKED));
        }
        state.connections.retain(|open| open.strong_count() > 0);
        state.connections.push(Arc::downgrade(&open));
        Ok(Connection(open))
    }
}

const REVOKED: &str = "this node's TLS settings no longer allow the connection";

fn failed(error: io::Error) -> Failure {
    Failure::of(&error, "the peer")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Open {
    stream: Mutex<Stream>,
    /// `None` in clear text.
    peer: Option<Peer>,
    address: SocketAddr,
    is_outbound: bool,
    is_revoked: AtomicBool,
    failures: Arc<Failures>,
}

impl Open {
    /// The shutdown wakes the reader and the writer, which then see the flag.
    fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Relaxed);
        self.shut_down(Shutdown::Both);
    }

    fn shut_down(&self, direction: Shutdown) {
        // An error means that it is closed already.
        let _ = shutdown(lock(&self.stream).socket(), direction);
    }
}

/// An authenticated connection. The reader and the writer each hold a clone.
#[derive(Clone)]
pub struct Connection(Arc<Open>);

impl Connection {
    /// Fails, and reports it, if the other side's certificate is for another node than `claimed`.
    pub(crate) fn check_node(&self, claimed: NodeId) -> io::Result<()> {
        let Open { peer, address, failures, .. } = &*self.0;
        let checked = peer.as_ref().map_or(Ok(()), |peer| peer.check_node(claimed.0));
        Ok(checked.inspect_err(|failure| failures.report(address, failure))?)
    }

    /// Ends the sending direction at once, without a flush.
    pub(crate) fn close_write(&self) {
        self.0.shut_down(Shutdown::Write);
    }

    fn poll<T>(
        &self,
        operation: impl FnOnce(Pin<&mut Stream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut stream = lock(&self.0.stream);
        if self.0.is_revoked.load(Ordering::Relaxed) {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, REVOKED)));
        }
        operation(Pin::new(&mut stream))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}
