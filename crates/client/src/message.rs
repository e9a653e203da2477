//! Reserved messages, and message ids in responses.

use bytes::Bytes;

use crate::{Error, MessageId, Outcome, latest};

/// A reserved message.
#[derive(Clone, PartialEq, Debug)]
pub struct Reserved {
    pub id: MessageId,
    pub body: Bytes,
    /// How many times the message has been reserved, starting at 1.
    pub reserved_count: u32,
    /// Needed to ack, extend or release the message. `Queue::touch` replaces it.
    pub reservation_id: String,
    /// Its attributes, times and dead-letter origin.
    pub metadata: latest::MessageMetadata,
}

impl Reserved {
    pub(crate) fn read(message: latest::Message) -> Result<Reserved, Error> {
        Ok(Reserved {
            id: message_id(&message.id)?,
            body: message.body.unwrap_or_default(),
            reserved_count: message.reserved_count,
            reservation_id: message.reservation_id.unwrap_or_default(),
            metadata: message.metadata.unwrap_or_default(),
        })
    }
}

pub(crate) fn message_id(text: &str) -> Result<MessageId, Error> {
    text.parse().map(MessageId).map_err(|_| Error {
        code: "AnswerMalformed".to_owned(),
        detail: "The response contains a message id that is not a number".to_owned(),
        outcome: Outcome::Unknown,
    })
}
