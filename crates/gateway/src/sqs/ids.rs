//! Message ids, sequence numbers, receipt handles and request ids as SQS clients see them.

use std::fmt::{self, Display};

use bessemer_model::ids::MESSAGE_ID_MIN;
use bessemer_model::{MessageId, QueueName, ReservationId};

/// A message id in the form of a UUID, which Spring Cloud AWS requires. The first and the last
/// group together are the decimal id of the other APIs.
pub(super) struct MessageUuid(pub MessageId);

impl Display for MessageUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const LAST_GROUP: u64 = 10_u64.pow(12);
        let id = self.0.0;
        write!(f, "{:08}-0000-4000-8000-{:012}", id / LAST_GROUP, id % LAST_GROUP)
    }
}

/// Always 19 digits, so that text order is numeric order.
pub(super) fn sequence_number(position: u64) -> u64 {
    MESSAGE_ID_MIN + position
}

/// A random UUID.
pub(super) fn request_id() -> String {
    let (high, low) = (fastrand::u64(..), fastrand::u64(..));
    let (first, second, third) = (high >> 32, (high >> 16) & 0xffff, high & 0xfff);
    let (fourth, last) = ((low >> 48) & 0xfff, low & 0xffff_ffff_ffff);
    format!("{first:08x}-{second:04x}-4{third:03x}-8{fourth:03x}-{last:012x}")
}

/// A checksum of a queue's name. Without it, a delete sent to the wrong queue would succeed as
/// that of a message that is gone. The reservation id is what makes a handle unforgeable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct QueueTag(u32);

impl QueueTag {
    pub fn of(queue: &QueueName) -> QueueTag {
        let [a, b, c, d, ..] = *blake3::hash(queue.as_str().as_bytes()).as_bytes();
        QueueTag(u32::from_be_bytes([a, b, c, d]))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ReceiptHandle {
    pub message: MessageId,
    pub reservation: ReservationId,
    pub queue: QueueTag,
}

impl ReceiptHandle {
    /// `None` if it is malformed, or was issued by another queue.
    pub fn parse(text: &str, queue: QueueTag) -> Option<ReceiptHandle> {
        let (message, rest) = text.split_once('-')?;
        let (reservation, tag) = rest.split_once('-')?;
        let (message, reservation) = (message.parse().ok()?, reservation.parse().ok()?);
        let is_own = tag.len() == 8 && u32::from_str_radix(tag, 16) == Ok(queue.0);
        is_own.then_some(ReceiptHandle { message, reservation, queue })
    }
}

impl Display for ReceiptHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:08x}", self.message, self.reservation, self.queue.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_is_valid_only_for_its_queue() {
        let [queue, other] = ["a", "b"].map(|name| QueueTag::of(&QueueName::new(name)));
        let message = MessageId(MESSAGE_ID_MIN + 42);
        let handle = ReceiptHandle { message, reservation: ReservationId(7), queue };
        assert_eq!(ReceiptHandle::parse(&handle.to_string(), queue), Some(handle));
        assert_eq!(ReceiptHandle::parse(&handle.to_string(), other), None);
        assert_eq!(MessageUuid(message).to_string(), "01000000-0000-4000-8000-000000000042");
    }
}
