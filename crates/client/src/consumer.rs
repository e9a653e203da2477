//! A stream of messages that stay reserved until they are acked or released.

use std::time::Duration;

use bytes::Bytes;

use crate::convert::transcode;
use crate::{Error, MessageId, Settled, latest};

const UNSETTLED: &str = "settling consumes the delivery";

/// Receives the messages of one queue over a stream. After it is dropped, existing deliveries can
/// still be acked or released.
pub struct Consumer(pub(crate) bessemer_client_core::Consumer);

impl Consumer {
    /// Lowers the window to `window`; 0 stops new deliveries. A larger value has no effect.
    /// Existing deliveries stay valid. Takes effect before any later ack or release.
    pub fn narrow(&mut self, window: u32) {
        self.0.narrow(window);
    }

    /// Waits for the next message, oldest first. Cancel-safe.
    ///
    /// Reconnects automatically. An error is permanent: the token or the queue no longer exists, or
    /// a limit was exceeded.
    pub async fn next(&mut self) -> Result<Delivery, Error> {
        let mut inner = self.0.next().await?;
        Ok(Delivery {
            id: inner.id,
            body: std::mem::take(&mut inner.body),
            reserved_count: inner.reserved_count,
            metadata: transcode(&inner.metadata),
            inner: Some(inner),
        })
    }
}

/// A message that stays reserved until it is acked or released. Dropping it releases it.
pub struct Delivery {
    pub id: MessageId,
    pub body: Bytes,
    /// How many times the message has been reserved, starting at 1. A renewal by touch counts too.
    pub reserved_count: u32,
    /// Its attributes, times and dead-letter origin.
    pub metadata: latest::MessageMetadata,
    /// Taken when it is settled.
    inner: Option<bessemer_client_core::Delivery>,
}

impl Delivery {
    /// Acknowledges the message, which deletes it. The ack is sent immediately, batched with
    /// others. Await the result to confirm it.
    pub fn ack(mut self) -> Settled {
        self.inner.take().expect(UNSETTLED).ack()
    }

    /// Returns the message to its original position, available again after `delay`.
    pub fn release(mut self, delay: Duration) -> Settled {
        self.inner.take().expect(UNSETTLED).release(delay)
    }
}

// Without `Drop`, a `move` closure that uses only `body` would capture that field alone, and the
// message would be released while the closure still works on it.
impl Drop for Delivery {
    fn drop(&mut self) {
        drop(self.inner.take());
    }
}
