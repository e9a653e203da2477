//! `seam::net::Net` on TCP: one listener, one connection per stream.
//!
//! Not here: what a message says, who may connect (`greeting.rs`), TLS.
//! Wire: after the greeting both sides send frames of a 4-byte big-endian length and that many bytes.
//! Invariants: a frame is never longer than `MESSAGE_BYTES_MAX`, at either end; a stream holds at
//! most twice `SEND_MESSAGES_MAX` messages and `SEND_BYTES_MAX` bytes not yet given to the kernel.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use bessemer_model::NodeId;
use bessemer_seam::cpu::Step;
use bessemer_seam::net::{Channel, MESSAGE_BYTES_MAX, Net, NetReceiver, NetSender};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::greeting::{PeerKeys, introduce, meet};

/// A connection that has not shown by then that it is a peer's is none.
const GREETING_WAIT: Duration = Duration::from_secs(5);
/// Connections that are greeted at once; further ones wait in the kernel's backlog.
const GREETINGS_MAX: usize = 64;
/// Strangers are told of this often: a node with another token tries again and again.
const STRANGERS_PERIOD: Duration = Duration::from_secs(10);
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
    keys: PeerKeys,
    strangers: Arc<Strangers>,
    /// Filled by the accept task, read by `accept`; ends when the task ends.
    accepted: Mutex<mpsc::Receiver<(Channel, TcpStream)>>,
    accepting: JoinHandle<()>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Tells the operator of whoever is no peer.
#[derive(Default)]
struct Strangers {
    told_at: std::sync::Mutex<Option<Instant>>,
}

impl Strangers {
    fn tell(&self, who: &str, error: &io::Error) {
        let mut told_at = self.told_at.lock().unwrap_or_else(PoisonError::into_inner);
        if told_at.is_none_or(|told_at| told_at.elapsed() > STRANGERS_PERIOD) {
            *told_at = Some(Instant::now());
            tracing::warn!(who, %error, "rejected a peer connection");
        }
    }
}

impl TcpNet {
    /// Listens on `address`. Must be called inside a tokio runtime.
    pub async fn bind(address: SocketAddr, keys: PeerKeys) -> io::Result<TcpNet> {
        let listener = crate::listener::bind(address)?;
        let local = listener.local_addr()?;
        let (into, accepted) = mpsc::channel(ACCEPTED_MAX);
        let (accepted, strangers) = (Mutex::new(accepted), Arc::new(Strangers::default()));
        let accepting = tokio::spawn(accept_all(listener, keys.clone(), strangers.clone(), into));
        Ok(TcpNet { inner: Arc::new(Inner { local, keys, strangers, accepted, accepting }) })
    }

    /// Where it listens: the real port when 0 was asked for.
    pub fn local_address(&self) -> SocketAddr {
        self.inner.local
    }
}

impl Net for TcpNet {
    type Sender = TcpSender;
    type Receiver = TcpReceiver<OwnedReadHalf>;

    async fn connect(
        &self,
        _peer: NodeId,
        address: &str,
        channel: Channel,
        timeout_ms: u64,
    ) -> io::Result<(Self::Sender, Self::Receiver)> {
        let opening = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let introduced = introduce(&mut stream, channel, &self.inner.keys).await;
            introduced.map(|()| stream).inspect_err(|error| {
                if error.kind() == io::ErrorKind::PermissionDenied {
                    self.inner.strangers.tell(address, error);
                }
            })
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

/// Accepts until it is aborted by the drop of the last `TcpNet`. Fewer than `GREETINGS_MAX` slow or
/// foreign connections at once delay no other.
async fn accept_all(
    listener: TcpListener,
    keys: PeerKeys,
    strangers: Arc<Strangers>,
    into: mpsc::Sender<(Channel, TcpStream)>,
) {
    let room = Arc::new(Semaphore::new(GREETINGS_MAX));
    // Owns the tasks that greet: all end with this one.
    let mut greetings = tokio::task::JoinSet::new();
    loop {
        while greetings.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(e) => {
                // Out of descriptors or a connection that ended in the backlog: neither is the
                // listener's end. The pause keeps a lasting shortage from spinning.
                tracing::warn!(error = %e, "cannot accept a peer connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (into, keys, strangers) = (into.clone(), keys.clone(), strangers.clone());
        greetings.spawn(async move {
            let _permit = permit;
            if let Some(greeted) = greet(stream, &keys, &strangers).await {
                // An error means that the node stops: the stream is dropped with the message.
                let _stopped = into.send(greeted).await;
            }
        });
    }
}

/// `None` for a connection that is not a peer's.
async fn greet(
    mut stream: TcpStream,
    keys: &PeerKeys,
    strangers: &Strangers,
) -> Option<(Channel, TcpStream)> {
    stream.set_nodelay(true).ok()?;
    match timeout(GREETING_WAIT, meet(&mut stream, keys)).await.ok()? {
        Ok(channel) => Some((channel, stream)),
        Err(error) => {
            let from = stream.peer_addr().map(|address| address.to_string());
            strangers.tell(&from.unwrap_or_default(), &error);
            None
        }
    }
}

fn split(stream: TcpStream) -> (TcpSender, TcpReceiver<OwnedReadHalf>) {
    let (read, write) = stream.into_split();
    (TcpSender::new(write), TcpReceiver::new(read))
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
    fn new(write: OwnedWriteHalf) -> TcpSender {
        let (queue, waiting) = mpsc::channel(SEND_MESSAGES_MAX);
        // Detached: it ends with the queue, see above.
        drop(tokio::spawn(async move {
            if let Err(e) = Step::Network.during(Box::pin(write_all(write, waiting))).await {
                tracing::debug!(error = %e, "a peer stream ended");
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
        let room = Arc::clone(&self.room);
        let closed = || io::Error::new(io::ErrorKind::BrokenPipe, "the peer stream is closed");
        let room = tokio::select! {
            room = room.acquire_many_owned(bytes) => room.map_err(|_| closed())?,
            () = self.queue.closed() => return Err(closed()),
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
        burst.clear();
    }
    in_time(out.shutdown()).await
}

async fn in_time<T>(write: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match timeout(WRITE_WAIT, write).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the peer")),
    }
}

/// The receiving end of a stream.
pub struct TcpReceiver<R> {
    read: R,
    /// Bytes read and not yet given out; frames begin at `from`.
    buffer: Vec<u8>,
    from: usize,
}

impl<R: AsyncRead + Unpin + Send + 'static> TcpReceiver<R> {
    fn new(read: R) -> TcpReceiver<R> {
        TcpReceiver { read, buffer: Vec::with_capacity(READ_BUFFER_BYTES), from: 0 }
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
            // One large snapshot chunk must not hold its memory for the stream's life.
            self.buffer.shrink_to(READ_BUFFER_BYTES);
        }
        Ok(Ok(message))
    }
}

impl<R: AsyncRead + Unpin + Send + 'static> NetReceiver for TcpReceiver<R> {
    /// Cancel-safe: every byte read is in `buffer` before the next await.
    async fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let wanted = match self.take_frame()? {
                Ok(message) => return Ok(Some(message)),
                Err(wanted) => wanted,
            };
            if self.from > 0 {
                self.buffer.drain(..self.from);
                self.from = 0;
            }
            let missing = wanted - self.buffer.len();
            self.buffer.reserve(missing.max(READ_BUFFER_BYTES / 2));
            let read = std::pin::pin!(self.read.read_buf(&mut self.buffer));
            if Step::Network.during(read).await? == 0 {
                return if self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "the peer stream ended inside a message",
                    ))
                };
            }
        }
    }
}

fn oversize(bytes: usize) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("a message of {bytes} bytes; at most {MESSAGE_BYTES_MAX} are allowed"),
    )
}

#[cfg(test)]
mod tests;
