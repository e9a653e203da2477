//! Conversions between the generated types of this crate and those of `bessemer-client-core`.

use bessemer_wire_core::v1 as wire;

use crate::{Envelope, Error, Message, latest, v1};

/// A message of `v1` or `latest`. It converts through its encoding, so the result is what a peer
/// would receive: fields that the target lacks are dropped.
pub(crate) trait Mirror: prost::Message + Default {
    /// The same message in `bessemer-wire-core`.
    type Wire: prost::Message + Default;

    fn to_wire(&self) -> Self::Wire {
        transcode(self)
    }

    fn from_wire(wire: &Self::Wire) -> Self {
        transcode(wire)
    }
}

fn transcode<T: prost::Message + Default>(message: &impl prost::Message) -> T {
    T::decode(bytes::Bytes::from(message.encode_to_vec())).expect("a field never changes its type")
}

impl From<Message> for v1::NewMessage {
    fn from(message: Message) -> v1::NewMessage {
        Envelope::new(message).into()
    }
}

impl From<Envelope> for v1::NewMessage {
    fn from(envelope: Envelope) -> v1::NewMessage {
        v1::NewMessage::from_wire(&wire::NewMessage::from(envelope))
    }
}

impl From<latest::NewMessage> for Envelope {
    fn from(message: latest::NewMessage) -> Envelope {
        bessemer_client_core::envelope(message.to_wire())
    }
}

impl From<v1::Problem> for Error {
    fn from(problem: v1::Problem) -> Error {
        problem.to_wire().into()
    }
}
