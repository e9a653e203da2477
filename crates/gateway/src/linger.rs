//! The lingering close of an HTTP/1.1 connection whose request was refused before it had arrived.
//!
//! Closing a socket with unread input resets it, and a client that writes its whole request before
//! it reads would never see the response. So the rest is read and dropped first (RFC 9112, 9.6).
//! Invariant: that holds no memory, and is bounded in bytes and time.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::wire::Slot;

/// Several times the 25 MiB that GitHub may send as one event.
pub(crate) const LINGER_BYTES_MAX: usize = 128 << 20;
/// A client that sends nothing for this long has stopped to read the response.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// A request's body that reports to its connection if it is dropped before its end.
pub(crate) struct RequestBody {
    body: Incoming,
    slot: Slot,
    has_ended: bool,
}

impl RequestBody {
    pub fn new(body: Incoming, slot: Slot) -> RequestBody {
        RequestBody { body, slot, has_ended: false }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.has_ended = frame.is_none();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if !self.is_end_stream() {
            self.slot.set_unread_bytes(self.size_hint().upper().unwrap_or(u64::MAX));
        }
    }
}

/// What is left of the limits of one lingering close.
pub(crate) struct Linger {
    bytes_left: usize,
    deadline: Instant,
    alarm: Pin<Box<Sleep>>,
}

impl Linger {
    pub fn new(time_max: Duration) -> Linger {
        let alarm = Box::pin(sleep(SILENCE_MAX.min(time_max)));
        Linger { bytes_left: LINGER_BYTES_MAX, deadline: Instant::now() + time_max, alarm }
    }

    /// Drops input until `stream` ends or fails, or a limit is reached.
    pub fn poll(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let mut bytes = [0; 16 << 10];
        while self.bytes_left > 0 && Instant::now() < self.deadline {
            let mut buffer = ReadBuf::new(&mut bytes);
            match Pin::new(&mut *stream).poll_read(cx, &mut buffer) {
                Poll::Pending => return self.alarm.as_mut().poll(cx),
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    self.bytes_left = self.bytes_left.saturating_sub(buffer.filled().len());
                    self.alarm.as_mut().reset(self.deadline.min(Instant::now() + SILENCE_MAX));
                }
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncWriteExt, duplex, empty, repeat};

    use super::*;

    /// Simulated seconds until the close, and the bytes that were read.
    async fn lingered(mut stream: impl AsyncRead + Unpin) -> (u64, usize) {
        let (started, mut linger) = (Instant::now(), Linger::new(Duration::from_secs(30)));
        poll_fn(|cx| linger.poll(&mut stream, cx)).await;
        (started.elapsed().as_secs(), LINGER_BYTES_MAX - linger.bytes_left)
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_a_silent_and_a_slow_client_are_cut_off() {
        assert_eq!(lingered(empty()).await, (0, 0));
        assert_eq!(lingered(repeat(0)).await, (0, LINGER_BYTES_MAX));
        let (mut client, mut server) = duplex(1);
        assert_eq!(lingered(&mut server).await, (2, 0));
        let trickle = async {
            while client.write_all(b"a").await.is_ok() {
                sleep(SILENCE_MAX / 2).await;
            }
        };
        let ((seconds, _), ()) = tokio::join!(lingered(server), trickle);
        assert_eq!(seconds, 30);
    }
}
