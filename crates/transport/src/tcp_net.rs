//! `seam::net::Net` on TCP: one listener, one connection per stream.
//!
//! Not here: what a message says, who may connect (`security.rs`).
//! Wire: after the greeting both sides send frames of a 4-byte big-endian length and that many bytes.
//! Invariants: a frame is never longer than `MESSAGE_BYTES_MAX`, at either end; a stream holds at
//! most twice `SEND_MESSAGES_MAX` messages and `SEND_BYTES_MAX` bytes not yet given to the kernel.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::cpu::Step;
use bessemer_seam::net::{Channel, MESSAGE_BYTES_MAX, Net, NetReceiver, NetSender};
use bessemer_tls::handshakes::Handshakes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::security::{Connection, Security};

/// A connection that has not shown by then that it is a peer's is none.
const GREETING_WAIT: Duration = Duration::from_secs(5);
/// Connections that are greeted at once; further ones wait in the kernel's backlog.
const GREETINGS_MAX: usize = 64;
/// Accepted streams not yet taken by the replica; when full, accepting waits.
const ACCEPTED_MAX: usize = 64;
/// Messages a stream holds before `send` waits, beside as many that are being written.
const SEND_MESSAGES_MAX: usize = 128;
/// Bytes a stream holds before `send` waits; one message of any allowed size always fits.
const SEND_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// A peer that takes nothing for this long is gone; the replica's own timeouts are shorter.
const WRITE_WAIT: Duration = Duration::from_secs(15);
const READ_BUFFER_BYTES: usize = 64 << 10;
const LENGTH_BYTES: usize = 4;

/// The node's peer door and its way to others. Cheap to clone; the listener closes with the last.
#[derive(Clone)]
pub struct TcpNet {
    inner: Arc<Inner>,
}

struct Inner {
    local: SocketAddr,
    security: Arc<Security>,
    /// Filled by the accept task, read by `accept`; ends when the task ends.
    accepted: Mutex<mpsc::Receiver<(Channel, Connection)>>,
    /// The same for `Channel::Tunnel`.
    tunnels: Mutex<mpsc::Receiver<(Channel, Connection)>>,
    accepting: JoinHandle<()>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl TcpNet {
    /// Listens on `address`. Must be called inside a tokio runtime.
    pub async fn bind(address: SocketAddr, security: Arc<Security>) -> io::Result<TcpNet> {
        let listener = crate::listener::bind(address)?;
        let local = listener.local_addr()?;
        let (into, accepted) = mpsc::channel(ACCEPTED_MAX);
        let (into_tunnels, tunnels) = mpsc::channel(ACCEPTED_MAX);
        let (accepted, tunnels) = (Mutex::new(accepted), Mutex::new(tunnels));
        let accepting = tokio::spawn(accept_all(listener, security.clone(), into, into_tunnels));
        Ok(TcpNet { inner: Arc::new(Inner { local, security, accepted, tunnels, accepting }) })
    }

    /// The next stream of `Channel::Tunnel`. `None` means that the listener is gone.
    pub async fn accept_tunnel(&self) -> Option<(TcpSender, PeerReceiver)> {
        self.inner.tunnels.lock().await.recv().await.map(|(_, stream)| split(stream))
    }

    /// Where it listens: the real port when 0 was asked for.
    pub fn local_address(&self) -> SocketAddr {
        self.inner.local
    }
}

impl Net for TcpNet {
    type Sender = TcpSender;
    type Receiver = PeerReceiver;

    async fn connect(
        &self,
        peer: NodeId,
        address: &str,
        channel: Channel,
        timeout_ms: u64,
    ) -> io::Result<(Self::Sender, Self::Receiver)> {
        let opening = async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            self.inner.security.connect(socket, peer, channel).await
        };
        match timeout(Duration::from_millis(timeout_ms), opening).await {
            Ok(stream) => Ok(split(stream?)),
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("{address} did not respond within {timeout_ms} ms"),
            )),
        }
    }

    async fn accept(&self) -> io::Result<(Channel, Self::Sender, Self::Receiver)> {
        match self.inner.accepted.lock().await.recv().await {
            Some((channel, stream)) => {
                let (sender, receiver) = split(stream);
                Ok((channel, sender, receiver))
            }
            None => Err(io::Error::new(io::ErrorKind::BrokenPipe, "the peer listener is closed")),
        }
    }
}

/// Accepts until it is aborted by the drop of the last `TcpNet`. At `GREETINGS_MAX`, stalled
/// handshakes are evicted.
async fn accept_all(
    listener: TcpListener,
    security: Arc<Security>,
    into: mpsc::Sender<(Channel, Connection)>,
    into_tunnels: mpsc::Sender<(Channel, Connection)>,
) {
    let mut handshakes = Handshakes::new(GREETINGS_MAX);
    // Owns the tasks that greet: all end with this one.
    let mut greetings = tokio::task::JoinSet::new();
    loop {
        while greetings.try_join_next().is_some() {}
        let (socket, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                // Out of descriptors or a connection that ended in the backlog: neither is the
                // listener's end. The pause keeps a lasting shortage from spinning.
                tracing::warn!(error = %e, "cannot accept a peer connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (into, security, ticket) = (into.clone(), security.clone(), handshakes.admit().await);
        let into_tunnels = into_tunnels.clone();
        // A failure costs only latency.
        let _ = socket.set_nodelay(true);
        greetings.spawn(async move {
            let handshake = async {
                if let Some(accepted) = security.accept(socket, address).await? {
                    let into = if accepted.0 == Channel::Tunnel { into_tunnels } else { into };
                    // An error means that the node stops: the stream is dropped with the message.
                    let _stopped = into.send(accepted).await;
                }
                Ok(())
            };
            if let Err(failure) = ticket.run(GREETING_WAIT, handshake).await {
                security.failures().report(address, &failure);
            }
        });
    }
}

fn split(connection: Connection) -> (TcpSender, PeerReceiver) {
    (TcpSender::new(connection.clone()), PeerReceiver(TcpReceiver::new(connection)))
}

/// A message on its way, with the room it takes.
struct Queued {
    length: [u8; LENGTH_BYTES],
    message: Vec<u8>,
    _room: OwnedSemaphorePermit,
}

/// The sending end of a stream. A task writes; it ends when this is dropped and all was written,
/// when a write fails, or when the peer takes nothing for `WRITE_WAIT`.
pub struct TcpSender {
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
}

impl TcpSender {
    fn new(mut write: Connection) -> TcpSender {
        let (queue, waiting) = mpsc::channel(SEND_MESSAGES_MAX);
        // Detached: it ends with the queue, see above.
        drop(tokio::spawn(async move {
            if let Err(e) = Step::Network.during(Box::pin(write_all(&mut write, waiting))).await {
                tracing::debug!(error = %e, "a peer stream ended");
                write.close_write();
            }
        }));
        TcpSender { queue, room: Arc::new(Semaphore::new(SEND_BYTES_MAX)) }
    }
}

impl NetSender for TcpSender {
    async fn send(&mut self, message: Vec<u8>) -> io::Result<()> {
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(oversize(message.len()));
        }
        let bytes = u32::try_from(message.len()).map_err(|_| oversize(message.len()))?;
        let closed = || io::Error::new(io::ErrorKind::BrokenPipe, "the peer stream is closed");
        let room = match self.room.clone().try_acquire_many_owned(bytes) {
            Ok(room) => room,
            Err(_) => tokio::select! {
                room = self.room.clone().acquire_many_owned(bytes) => room.map_err(|_| closed())?,
                () = self.queue.closed() => return Err(closed()),
            },
        };
        let queued = Queued { length: bytes.to_be_bytes(), message, _room: room };
        self.queue.send(queued).await.map_err(|_| closed())
    }
}

/// Writes frames as they come; all that wait in one call, and from where they are.
async fn write_all(
    mut out: impl AsyncWrite + Unpin,
    mut queue: mpsc::Receiver<Queued>,
) -> io::Result<()> {
    let mut burst = Vec::new();
    while queue.recv_many(&mut burst, SEND_MESSAGES_MAX).await > 0 {
        let pieces = burst.iter().flat_map(|queued| [&queued.length[..], &queued.message]);
        let mut pieces: Vec<IoSlice<'_>> = pieces.map(IoSlice::new).collect();
        let mut left = &mut pieces[..];
        while !left.is_empty() {
            match in_time(out.write_vectored(left)).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut left, written),
            }
        }
        in_time(out.flush()).await?;
        burst.clear();
    }
    in_time(out.shutdown()).await
}

async fn in_time<T>(write: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    // Most writes complete at once, and need no timer.
    let mut write = std::pin::pin!(write);
    if let Poll::Ready(result) = poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await {
        return result;
    }
    match timeout(WRITE_WAIT, write).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the peer")),
    }
}

/// The receiving end of a stream.
pub struct PeerReceiver(TcpReceiver<Connection>);

impl NetReceiver for PeerReceiver {
    fn receive(&mut self) -> impl Future<Output = io::Result<Option<Vec<u8>>>> + Send {
        self.0.receive()
    }

    fn check_sender(&self, claimed: NodeId) -> io::Result<()> {
        self.0.read.check_node(claimed)
    }
}

/// Splits a byte stream into messages.
struct TcpReceiver<R> {
    read: R,
    /// Bytes read and not yet given out; frames begin at `from`.
    buffer: Vec<u8>,
    from: usize,
    /// The start of a large message, which is read into its own allocation, and its length. While
    /// this is set, `buffer` is empty.
    large: Option<(Vec<u8>, usize)>,
}

impl<R: AsyncRead + Unpin + Send + 'static> TcpReceiver<R> {
    fn new(read: R) -> TcpReceiver<R> {
        TcpReceiver { read, buffer: Vec::with_capacity(READ_BUFFER_BYTES), from: 0, large: None }
    }

    /// Takes a whole frame out of the buffer; otherwise says how many bytes must be in it first.
    fn take_frame(&mut self) -> io::Result<Result<Vec<u8>, usize>> {
        let held = &self.buffer[self.from..];
        let Some(length) = held.first_chunk::<LENGTH_BYTES>() else {
            return Ok(Err(LENGTH_BYTES));
        };
        let bytes = u32::from_be_bytes(*length) as usize;
        if bytes > MESSAGE_BYTES_MAX {
            return Err(oversize(bytes));
        }
        let whole = LENGTH_BYTES + bytes;
        if held.len() < whole {
            return Ok(Err(whole));
        }
        let message = held[LENGTH_BYTES..whole].to_vec();
        self.from += whole;
        if self.from == self.buffer.len() {
            self.buffer.clear();
            self.from = 0;
        }
        Ok(Ok(message))
    }

    /// Reads the rest of `large`. Cancel-safe.
    async fn finish_large(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some((message, bytes)) = &mut self.large
            && message.len() < *bytes
        {
            let mut rest = (&mut self.read).take((*bytes - message.len()) as u64);
            if Step::Network.during(std::pin::pin!(rest.read_buf(message))).await? == 0 {
                return Err(ended_inside());
            }
        }
        Ok(self.large.take().map(|(message, _)| message))
    }
}

impl<R: AsyncRead + Unpin + Send + 'static> NetReceiver for TcpReceiver<R> {
    /// Cancel-safe: every byte read is in `buffer` or `large` before the next await.
    async fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        while self.large.is_none() {
            let wanted = match self.take_frame()? {
                Ok(message) => return Ok(Some(message)),
                Err(wanted) => wanted,
            };
            if self.from > 0 {
                self.buffer.drain(..self.from);
                self.from = 0;
            }
            if wanted > READ_BUFFER_BYTES {
                let mut message = Vec::with_capacity(wanted - LENGTH_BYTES);
                message.extend_from_slice(&self.buffer[LENGTH_BYTES..]);
                self.buffer.clear();
                self.large = Some((message, wanted - LENGTH_BYTES));
                break;
            }
            let missing = wanted - self.buffer.len();
            self.buffer.reserve(missing.max(READ_BUFFER_BYTES / 2));
            let read = std::pin::pin!(self.read.read_buf(&mut self.buffer));
            if Step::Network.during(read).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(ended_inside()) };
            }
        }
        self.finish_large().await
    }
}

fn ended_inside() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the peer stream ended inside a message")
}

fn oversize(bytes: usize) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("a message of {bytes} bytes; at most {MESSAGE_BYTES_MAX} are allowed"),
    )
}

#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tls_tests;
