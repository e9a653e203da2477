//! Per-message options of a post: priority, time to run, deduplication, and the labels of SQS.
//! All of them need cluster version 2.

use std::fmt;

use crate::limits::{AWS_TRACE_HEADER_BYTES_MAX, MESSAGE_LABEL_BYTES_MAX, PRIORITY_DEFAULT};
use crate::rejection::{Named, Rejection};
use crate::units::Millis;

/// A lower number is reserved first. A queue's order is (priority, position), except that the
/// messages of one ordering key keep their post order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Priority(pub u32);

impl Priority {
    pub const DEFAULT: Priority = Priority(PRIORITY_DEFAULT);

    /// Whether it goes before the default. beanstalkd's statistics call such jobs urgent.
    pub fn is_urgent(self) -> bool {
        self < Priority::DEFAULT
    }
}

impl Default for Priority {
    fn default() -> Priority {
        Priority::DEFAULT
    }
}

impl fmt::Display for Priority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Options of a `NewMessage`. The default uses none and allocates nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MessageOptions {
    pub priority: Priority,
    /// The timeout of a reservation that specifies none, in place of the queue's:
    /// `MESSAGE_TIMEOUT_MIN..=LONG_TIME_MAX`.
    pub time_to_run: Option<Millis>,
    /// Overrides `NewMessage::expiration` and the queue's expiration. The message keeps this
    /// property when it moves to another queue.
    pub never_expires: bool,
    /// A `NewMessage::delay` of 0 means no delay. Without this flag, and always in a FIFO queue, it
    /// means the queue's delay.
    pub overrides_delay: bool,
    pub labels: Option<Box<Labels>>,
}

impl MessageOptions {
    pub fn is_default(&self) -> bool {
        *self == MessageOptions::default()
    }

    pub fn deduplication_id(&self) -> Option<&str> {
        self.labels.as_ref()?.deduplication_id.as_deref()
    }

    pub fn group(&self) -> Option<&str> {
        self.labels.as_ref()?.group.as_deref()
    }
}

/// Short texts that are stored in the message's row and returned with it. They do not count
/// towards its size. Each has 1..=`MESSAGE_LABEL_BYTES_MAX` bytes, unless stated otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Labels {
    /// For `DEDUPLICATION_WINDOW` after the first post with this id, another one to the same queue
    /// stores nothing and returns the first message's id. A queue with content-based deduplication
    /// fills in the body's hex SHA-256.
    pub deduplication_id: Option<Box<str>>,
    /// The SQS message group. A FIFO queue turns it into the ordering key of a message that has
    /// none, and does not store it here. In other queues it is a label and blocks nothing.
    pub group: Option<Box<str>>,
    /// The id of the credential that posted the message.
    pub sender: Option<Box<str>>,
    /// The SQS system attribute `AWSTraceHeader`: 1..=`AWS_TRACE_HEADER_BYTES_MAX` bytes.
    pub aws_trace_header: Option<Box<str>>,
}

impl Labels {
    /// `None` if it has no label.
    pub fn boxed(self) -> Option<Box<Labels>> {
        (self != Labels::default()).then(|| Box::new(self))
    }

    /// Rejects: `LengthOutOfRange`.
    pub fn check(&self) -> Result<(), Rejection> {
        for (what, text, bytes_max) in [
            (Named::DeduplicationId, &self.deduplication_id, MESSAGE_LABEL_BYTES_MAX),
            (Named::MessageGroup, &self.group, MESSAGE_LABEL_BYTES_MAX),
            (Named::Sender, &self.sender, MESSAGE_LABEL_BYTES_MAX),
            (Named::TraceHeader, &self.aws_trace_header, AWS_TRACE_HEADER_BYTES_MAX),
        ] {
            if let Some(text) = text.as_ref().filter(|text| !(1..=bytes_max).contains(&text.len()))
            {
                let (bytes, bytes_max) = (text.len() as u64, bytes_max as u64);
                return Err(Rejection::LengthOutOfRange { what, bytes, bytes_max });
            }
        }
        Ok(())
    }
}

/// What happened to a message besides its reservations. Each count saturates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MessageCounts {
    /// Reservations that reached their deadline.
    pub timeouts: u32,
    /// Releases by the holder. `Action::Abandon` and `UndoReserve` are not releases.
    pub releases: u32,
    pub buries: u32,
    pub kicks: u32,
}
