//! Reads frames from a connection, within its limits on memory and time.
//!
//! Invariant: what a connection buffers beyond `BUFFER_BYTES` counts against the listener's budget
//! for bodies, from the moment it arrives.

use std::time::Duration;

use bessemer_tls::Stream;
use bytes::{BufMut, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::decoder::{Decoder, Dropped, Frame};
use crate::limits::BodyReader;

/// The buffer that every connection has.
const BUFFER_BYTES: usize = 4 << 10;
/// The largest single read.
const READ_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Input {
    buffer: BytesMut,
    decoder: Decoder,
    /// Budget for the frame that is arriving.
    budget: Option<OwnedSemaphorePermit>,
    /// When the frame that is arriving must be complete.
    deadline: Option<Instant>,
}

impl Input {
    /// The next frame, with the budget that its body uses. `None` if the client closed, or took
    /// longer than `timeout` from the first byte of a frame to its last. Cancel-safe.
    pub async fn next(
        &mut self,
        stream: &mut Stream,
        bodies: &BodyReader,
        job_bytes_max: usize,
        timeout: Duration,
    ) -> Option<(Frame, Option<OwnedSemaphorePermit>)> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer, job_bytes_max) {
                self.deadline = None;
                let budget = self.budget.take();
                if budget.is_some() {
                    // Frees the allocation that grew for the body.
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                return Some((frame, budget));
            }
            let Some(room) = self.make_room(bodies) else {
                self.decoder.drop_body(Dropped::OutOfMemory);
                // It holds only a part of that body.
                self.decoder.decode(&mut self.buffer, job_bytes_max);
                (self.buffer, self.budget) = (BytesMut::new(), None);
                continue;
            };
            let is_idle = self.is_idle();
            let mut room = (&mut self.buffer).limit(room);
            let read = stream.read_buf(&mut room);
            let read = if is_idle {
                read.await
            } else {
                let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + timeout);
                timeout_at(deadline, read).await.ok()?
            };
            read.ok().filter(|bytes| *bytes > 0)?;
        }
    }

    /// Whether no part of a frame has arrived.
    pub fn is_idle(&self) -> bool {
        self.decoder.is_idle(&self.buffer)
    }

    /// Returns how many bytes the next read may add; `None` if the budget is used up. Only a body
    /// fills the buffer. It then grows with what has arrived, not with what was announced.
    fn make_room(&mut self, bodies: &BodyReader) -> Option<usize> {
        let buffered = self.buffer.len();
        let allowed = BUFFER_BYTES + self.budget.as_ref().map_or(0, |held| held.num_permits());
        let mut room = allowed.saturating_sub(buffered);
        if room == 0 {
            // Up to the end of the body, so that later commands do not stay in a large buffer.
            room = buffered.min(READ_BYTES_MAX).min(self.decoder.body_bytes() - buffered);
            let more = bodies.hold(room, false)?;
            match &mut self.budget {
                Some(budget) => budget.merge(more),
                None => self.budget = Some(more),
            }
        }
        self.buffer.reserve(room);
        Some(room)
    }
}
