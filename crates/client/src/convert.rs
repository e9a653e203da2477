//! Conversions between the types of `latest` and those of `bessemer-client-core`.

use bessemer_wire_core::v1 as wire;

use crate::{Envelope, Error, Message, latest};

/// Converts a message of `latest` to the same message of `bessemer-wire-core`, or back. Both are
/// generated from the same protos, so no field is lost.
pub(crate) fn transcode<T: prost::Message + Default>(message: &impl prost::Message) -> T {
    T::decode(bytes::Bytes::from(message.encode_to_vec())).expect("both have the same fields")
}

impl From<Message> for latest::NewMessage {
    fn from(message: Message) -> latest::NewMessage {
        Envelope::new(message).into()
    }
}

impl From<Envelope> for latest::NewMessage {
    fn from(envelope: Envelope) -> latest::NewMessage {
        transcode(&wire::NewMessage::from(envelope))
    }
}

impl From<latest::NewMessage> for Envelope {
    fn from(message: latest::NewMessage) -> Envelope {
        bessemer_client_core::envelope(transcode(&message))
    }
}

impl From<latest::Problem> for Error {
    fn from(problem: latest::Problem) -> Error {
        transcode::<wire::Problem>(&problem).into()
    }
}
