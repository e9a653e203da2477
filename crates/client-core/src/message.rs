//! Messages as a program gives and gets them.

use std::fmt;
use std::time::Duration;

use bessemer_wire_core::v1;
use bytes::Bytes;

/// The id of a message. It never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MessageId(pub u64);

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A message to post. Any type that converts into `Bytes` converts into a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    pub body: Bytes,
    /// Delay before the message becomes available: up to 7 days, with millisecond precision. Zero
    /// uses the queue's delay.
    pub delay: Duration,
    /// How long the message is retained. `None` uses the queue's setting.
    pub expiration: Option<Duration>,
    /// The message is not delivered until every older message with this key is gone. 1 to 128
    /// bytes.
    pub ordering_key: Option<String>,
}

impl<B: Into<Bytes>> From<B> for Message {
    fn from(body: B) -> Message {
        Message { body: body.into(), ..Message::default() }
    }
}

impl From<Message> for v1::NewMessage {
    fn from(message: Message) -> v1::NewMessage {
        v1::NewMessage {
            body: message.body,
            delay_ms: milliseconds(message.delay),
            expiration_ms: message.expiration.map(milliseconds),
            ordering_key: message.ordering_key,
            ..v1::NewMessage::default()
        }
    }
}

/// A message to post, with a priority, a deduplication id, attributes, push headers or a trace
/// context.
///
/// ```
/// # use bessemer_client_core::Envelope;
/// let order = Envelope::new("order 17")
///     .priority(10)
///     .attribute("region", "eu")
///     .typed_attribute("total", "Number", "19.90");
/// ```
#[derive(Clone, PartialEq, Debug)]
pub struct Envelope(v1::NewMessage);

impl Envelope {
    pub fn new(message: impl Into<Message>) -> Envelope {
        Envelope(message.into().into())
    }

    /// Sets the priority. Lower numbers are delivered first; the default is 1024.
    pub fn priority(mut self, priority: u32) -> Envelope {
        self.0.priority = Some(priority);
        self
    }

    /// Sets the deduplication id, of 1 to 128 bytes. For 5 minutes after the first post with it,
    /// another one to the same queue stores nothing, and returns the first message's id.
    pub fn deduplication_id(mut self, id: impl Into<String>) -> Envelope {
        self.0.deduplication_id = Some(id.into());
        self
    }

    /// Sets the length of this message's reservations (1 s to 24 h), in place of the queue's.
    pub fn timeout(mut self, timeout: Duration) -> Envelope {
        self.0.timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Keeps the message until it is acknowledged or deleted. Replaces its `expiration`.
    pub fn never_expire(mut self) -> Envelope {
        (self.0.never_expire, self.0.expiration_ms) = (true, None);
        self
    }

    /// Sets an attribute of the type `String`.
    pub fn attribute(self, name: impl Into<String>, value: impl Into<String>) -> Envelope {
        self.typed_attribute(name, "String", value.into())
    }

    /// Sets an attribute of the type `String`, `Number` or `Binary`, optionally with a label such
    /// as `Number.int`. A message has at most 32 attributes, with 64 KiB in total.
    pub fn typed_attribute(
        mut self,
        name: impl Into<String>,
        data_type: impl Into<String>,
        value: impl Into<Bytes>,
    ) -> Envelope {
        let attribute = v1::MessageAttribute { r#type: data_type.into(), value: value.into() };
        self.0.attributes.insert(name.into(), attribute);
        self
    }

    /// Sets a header of the requests to HTTP subscribers. A message has at most 5.
    pub fn push_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Envelope {
        self.0.push_headers.insert(name.into(), value.into());
        self
    }

    /// Sets the W3C trace context, which consumers find in the message's metadata. An invalid one
    /// makes the post fail.
    pub fn traceparent(mut self, traceparent: impl Into<String>) -> Envelope {
        self.0.traceparent = traceparent.into();
        self
    }

    /// Sets the W3C vendor data that goes with `traceparent`.
    pub fn tracestate(mut self, tracestate: impl Into<String>) -> Envelope {
        self.0.tracestate = tracestate.into();
        self
    }
}

impl<M: Into<Message>> From<M> for Envelope {
    fn from(message: M) -> Envelope {
        Envelope::new(message)
    }
}

impl From<Envelope> for v1::NewMessage {
    fn from(envelope: Envelope) -> v1::NewMessage {
        envelope.0
    }
}

/// Wraps a message. It is not a method, which would put a wire type into the stable API.
pub fn envelope(message: v1::NewMessage) -> Envelope {
    Envelope(message)
}

/// Whole milliseconds; the server refuses what is too long.
pub fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
