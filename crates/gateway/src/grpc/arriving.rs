//! The body of a call on its way in: what it holds, and how long its messages may take.
//!
//! Invariant: bytes of a request count as held from their arrival until they are given free or the call ends.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bessemer_model::NotDone;
use bessemer_service::ServiceError;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::rpcs::Kind;
use super::status::status;
use crate::limits::BodyReader;
use crate::respond::Refusal;

/// Bytes in front of each message: a flag, and how many follow. Source: gRPC over HTTP/2, "Length-Prefixed-Message".
pub(super) const PREFIX_BYTES: usize = 5;

/// A call's part of the bytes that all requests may hold.
pub(super) struct HeldBytes {
    bodies: Arc<BodyReader>,
    kind: Kind,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    bytes: Option<OwnedSemaphorePermit>,
    /// Of each message that is whole and was not read yet, oldest first.
    messages: VecDeque<usize>,
}

impl HeldBytes {
    /// For a call of this kind.
    pub fn new(bodies: Arc<BodyReader>, kind: Kind) -> HeldBytes {
        HeldBytes { bodies, kind, held: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts `bytes` more as held. Refuses: `Overloaded`.
    pub fn add(&self, bytes: usize) -> Result<(), Refusal> {
        let overloaded = ServiceError::NotDone(NotDone::Overloaded);
        let more = self.bodies.hold(bytes, self.kind == Kind::Upload).ok_or(overloaded)?;
        match &mut self.lock().bytes {
            Some(held) => held.merge(more),
            none => *none = Some(more),
        }
        Ok(())
    }

    /// A message is whole.
    pub fn ended(&self, bytes: usize) {
        match self.kind {
            // It is answered at once.
            Kind::Open => self.free(bytes),
            Kind::Stream => self.lock().messages.push_back(bytes),
            // There is one, which is given free with all that came.
            Kind::Look | Kind::Change | Kind::Upload | Kind::Watch => {}
        }
    }

    /// An empty count for the same call, against the same bound.
    pub fn sibling(&self) -> HeldBytes {
        HeldBytes::new(self.bodies.clone(), self.kind)
    }

    /// Frees the oldest complete message, which has `bytes`.
    pub fn free_message(&self, bytes: usize) {
        match self.kind {
            // `ended` has freed it.
            Kind::Open => {}
            Kind::Stream => self.free(self.of_next()),
            Kind::Look | Kind::Change | Kind::Upload | Kind::Watch => self.free(bytes),
        }
    }

    /// Bytes of the next message of a stream. To be asked for each as it is read.
    pub fn of_next(&self) -> usize {
        self.lock().messages.pop_front().unwrap_or_default()
    }

    /// `bytes` of what arrived are no longer in memory; more than there are means all.
    pub fn free(&self, bytes: usize) {
        let mut held = self.lock();
        let left = held.bytes.as_mut().and_then(|held| held.split(bytes)).is_some();
        if !left {
            held.bytes = None;
        }
    }
}

/// Finds where messages end in the pieces of a body.
#[derive(Default)]
struct Messages {
    prefix: [u8; PREFIX_BYTES],
    /// Bytes that have come of the message under way, with its prefix.
    come: usize,
}

impl Messages {
    /// Tells the size of each message that ends in `data`, which follows what was taken before.
    fn take(&mut self, mut data: &[u8], mut ended: impl FnMut(usize)) {
        while !data.is_empty() {
            let missing = self.size().unwrap_or(PREFIX_BYTES) - self.come;
            let (piece, rest) = data.split_at(missing.min(data.len()));
            if let Some(prefix) = self.prefix.get_mut(self.come..self.come + piece.len()) {
                prefix.copy_from_slice(piece);
            }
            self.come += piece.len();
            data = rest;
            if self.size() == Some(self.come) {
                ended(std::mem::take(&mut self.come));
            }
        }
    }

    /// Bytes of the message under way, once its prefix has come.
    fn size(&self) -> Option<usize> {
        let [_flag, length @ ..] = self.prefix;
        (self.come >= PREFIX_BYTES).then(|| PREFIX_BYTES + u32::from_be_bytes(length) as usize)
    }
}

/// A request's body under the caps of the port.
pub(super) struct Arriving {
    body: axum::body::Body,
    bytes: Arc<HeldBytes>,
    messages: Messages,
    /// For all of it; of a stream, for each message from its first byte.
    within: Duration,
    /// Set once something had to be waited for.
    alarm: Option<Pin<Box<Sleep>>>,
}

impl Arriving {
    pub fn new(body: axum::body::Body, bytes: Arc<HeldBytes>, within: Duration) -> Arriving {
        Arriving { body, bytes, messages: Messages::default(), within, alarm: None }
    }

    fn is_stream(&self) -> bool {
        matches!(self.bytes.kind, Kind::Stream | Kind::Open)
    }

    fn take(&mut self, data: &[u8]) -> Result<(), Refusal> {
        self.bytes.add(data.len())?;
        let mut any = false;
        self.messages.take(data, |bytes| {
            self.bytes.ended(bytes);
            any = true;
        });
        if any && self.is_stream() {
            self.alarm = None;
        }
        Ok(())
    }
}

impl Body for Arriving {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        match Pin::new(&mut this.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                let taken = frame.data_ref().map_or(Ok(()), |data| this.take(data));
                Poll::Ready(Some(taken.map(|()| frame).map_err(|refusal| status(&refusal))))
            }
            Poll::Ready(Some(Err(error))) => {
                Poll::Ready(Some(Err(Status::from_error(Box::new(error)))))
            }
            Poll::Ready(None) => Poll::Ready(None),
            // Between its messages a stream may be silent for as long as it likes.
            Poll::Pending if this.is_stream() && this.messages.come == 0 => Poll::Pending,
            Poll::Pending => {
                let alarm = this.alarm.get_or_insert_with(|| Box::pin(sleep(this.within)));
                ready!(alarm.as_mut().poll(cx));
                Poll::Ready(Some(Err(status(&Refusal::TooSlow))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body as HttpBody;
    use http_body_util::BodyExt;
    use tokio::sync::mpsc;
    use tonic::Code;
    use tonic::codegen::tokio_stream::StreamExt;
    use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::limits::HttpOptions;

    const WITHIN: Duration = Duration::from_secs(30);

    /// A stream without an end, and what all bodies hold together.
    fn arriving(kind: Kind) -> (mpsc::Sender<&'static [u8]>, Arriving, Arc<BodyReader>) {
        let bodies = Arc::new(BodyReader::new(Arc::new(HttpOptions::default())));
        let (sender, pieces) = mpsc::channel(10);
        let pieces = ReceiverStream::new(pieces).map(Ok::<_, std::convert::Infallible>);
        let bytes = Arc::new(HeldBytes::new(bodies.clone(), kind));
        (sender, Arriving::new(HttpBody::from_stream(pieces), bytes, WITHIN), bodies)
    }

    fn held(bodies: &BodyReader) -> usize {
        let all = HttpOptions::default().bodies_bytes_max;
        (0..100).find(|held| bodies.hold(all - held, false).is_some()).expect("few are held")
    }

    #[test]
    fn messages_end_where_their_prefixes_say() {
        let body = [&[0, 0, 0, 0, 2, 7, 7][..], &[0; 5], &[0, 0, 0, 1, 0], &[7; 256]].concat();
        for piece in [1, 3, 5, 100, body.len()] {
            let (mut messages, mut sizes) = (Messages::default(), Vec::new());
            for piece in body.chunks(piece) {
                messages.take(piece, |size| sizes.push(size));
            }
            assert_eq!((sizes, messages.come), (vec![7, 5, 261], 0), "in pieces of {piece}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_does_not_end_ends_its_stream_and_silence_does_not() {
        let (sender, mut arriving, _bodies) = arriving(Kind::Stream);
        sender.send(&[0, 0, 0, 0, 1, 7]).await.expect("open");
        arriving.frame().await.expect("a piece").expect("in time");
        let silent = tokio::time::timeout(WITHIN * 10, arriving.frame()).await;
        assert!(silent.is_err(), "nothing is under way");
        for _ in 0..3 {
            sender.send(&[0]).await.expect("open");
            arriving.frame().await.expect("a piece").expect("in time");
            let silent = tokio::time::timeout(WITHIN / 4, arriving.frame()).await;
            assert!(silent.is_err(), "it still has time");
        }
        let late = tokio::time::timeout(WITHIN / 2, arriving.frame()).await;
        let late = late.expect("in all, not for each piece").expect("told");
        let late = late.expect_err("it takes too long");
        assert_eq!(late.code(), Code::DeadlineExceeded);
    }

    #[tokio::test]
    async fn what_a_stranger_sends_is_held_until_its_message_is_whole() {
        let (sender, mut arriving, bodies) = arriving(Kind::Open);
        sender.send(&[0, 0, 0, 0, 1]).await.expect("open");
        arriving.frame().await.expect("a piece").expect("in time");
        assert_eq!(held(&bodies), 5);
        sender.send(&[7, 0]).await.expect("open");
        arriving.frame().await.expect("a piece").expect("in time");
        assert_eq!(held(&bodies), 1);
    }

    #[tokio::test]
    async fn a_stream_gives_each_message_free_by_its_size() {
        let (sender, mut arriving, bodies) = arriving(Kind::Stream);
        sender.send(&[0, 0, 0, 0, 1, 7, 0, 0, 0, 0, 0]).await.expect("open");
        arriving.frame().await.expect("a piece").expect("in time");
        assert_eq!(held(&bodies), 11);
        for (size, left) in [(6, 5), (5, 0)] {
            assert_eq!(arriving.bytes.of_next(), size);
            arriving.bytes.free(size);
            assert_eq!(held(&bodies), left);
        }
    }
}
