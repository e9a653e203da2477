//! Encoding of sightings and consumers.

use bessemer_model::activity::{Consumer, Seen, Sighting};
use bessemer_model::{Millis, QueueName, TokenId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

const TOKEN: u8 = 1;
const CONSUMER: u8 = 2;

pub(crate) fn put_sighting(writer: &mut Writer, Sighting { what, ago }: &Sighting) {
    match what {
        Seen::Token(id) => {
            writer.u8(TOKEN);
            writer.text(id.as_str());
        }
        Seen::Consumer(queue, consumer) => {
            writer.u8(CONSUMER);
            writer.text(queue.as_str());
            put_consumer(writer, consumer);
        }
    }
    writer.var(ago.0);
}

pub(crate) fn take_sighting(reader: &mut Reader<'_>) -> Result<Sighting, DecodeError> {
    let what = match reader.u8()? {
        TOKEN => Seen::Token(TokenId::new(reader.text()?)),
        CONSUMER => Seen::Consumer(QueueName::new(reader.text()?), take_consumer(reader)?.into()),
        other => return Err(reader.unknown(other)),
    };
    Ok(Sighting { what, ago: Millis(reader.var()?) })
}

pub(crate) fn put_consumer(writer: &mut Writer, consumer: &Consumer) {
    let Consumer { actor, name, protocol, address } = consumer;
    for text in [actor, name, protocol, address] {
        writer.text(text);
    }
}

pub(crate) fn take_consumer(reader: &mut Reader<'_>) -> Result<Consumer, DecodeError> {
    Ok(Consumer {
        actor: reader.text()?.into(),
        name: reader.text()?.into(),
        protocol: reader.text()?.into(),
        address: reader.text()?.into(),
    })
}
