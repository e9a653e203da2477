//! A connection that its request can close at once, and that keeps the start of its last response.
//!
//! hyper drives a connection in a task of its own, which keeps writing an abandoned request for as
//! long as the receiver takes to read it. Closing frees the socket and the body.
//!
//! A socket that is bound to an egress address has a linger time of zero until it closes in order.
//! So the kernel discards a request that was abandoned, or whose node was killed, and does not
//! deliver it when the address returns.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use bessemer_tls::Stream;
use hyper_util::client::legacy::connect::{Connected, Connection};
use rustix::net::sockopt::set_socket_linger;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

const RECEIVED_BYTES_MAX: usize = 2 << 10;

/// The start of what was read since the last attempt to write, so never an earlier request's
/// response. It outlives the socket, which hyper drops when it cannot parse a response.
#[derive(Clone, Default)]
pub(crate) struct Received(Arc<Mutex<Vec<u8>>>);

impl Received {
    pub fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Socket {
    shared: Arc<Mutex<Shared>>,
    received: Received,
    /// Whether a proxy reads the requests, which then need an absolute URL.
    is_forwarded: bool,
    opened_at: Instant,
    _pool_slot: Option<OwnedSemaphorePermit>,
}

struct Shared {
    /// `None` once it is closed.
    stream: Option<Stream>,
    /// Of hyper's task.
    waker: Waker,
}

impl Shared {
    fn close_in_order(&mut self) {
        if let Some(stream) = self.stream.take() {
            // If this fails, the receiver sees a reset.
            let _ = set_socket_linger(stream.socket(), None);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.close_in_order();
    }
}

/// What a request knows of its connection.
#[derive(Clone)]
pub(crate) struct SocketHandle {
    shared: Weak<Mutex<Shared>>,
    pub received: Received,
    pub opened_at: Instant,
}

impl SocketHandle {
    pub fn of(connected: &Connected) -> Option<SocketHandle> {
        let mut extras = http::Extensions::new();
        connected.get_extras(&mut extras);
        extras.remove()
    }

    pub fn close(&self, is_answered: bool) {
        if let Some(shared) = self.shared.upgrade() {
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            if is_answered {
                shared.close_in_order();
            }
            shared.stream = None;
            shared.waker.wake_by_ref();
        }
    }
}

impl Socket {
    pub fn new(
        stream: Stream,
        pool_slot: Option<OwnedSemaphorePermit>,
        is_forwarded: bool,
    ) -> Socket {
        let shared = Shared { stream: Some(stream), waker: Waker::noop().clone() };
        let shared = Arc::new(Mutex::new(shared));
        let received = Received::default();
        Socket { shared, received, is_forwarded, opened_at: Instant::now(), _pool_slot: pool_slot }
    }

    fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut Stream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        shared.waker.clone_from(cx.waker());
        match &mut shared.stream {
            Some(stream) => operation(Pin::new(stream), cx),
            None => Poll::Ready(Err(ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        let shared = Arc::downgrade(&self.shared);
        let handle =
            SocketHandle { shared, received: self.received.clone(), opened_at: self.opened_at };
        Connected::new().proxy(self.is_forwarded).extra(handle)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = self.poll(cx, |stream, cx| stream.poll_read(cx, buffer));
        let (mut received, new) = (self.received.bytes(), &buffer.filled()[before..]);
        let count = new.len().min(RECEIVED_BYTES_MAX - received.len());
        received.extend_from_slice(&new[..count]);
        result
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.received.bytes().clear();
        self.poll(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.received.bytes().clear();
        self.poll(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, Stream::poll_flush)
    }

    /// Does not wait for a receiver that has stopped reading.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.poll(cx, Stream::poll_shutdown) {
            Poll::Pending => Poll::Ready(Ok(())),
            ready => ready,
        }
    }
}
