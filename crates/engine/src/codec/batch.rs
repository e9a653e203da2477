//! Encoding of a queue worker's batch in its task's input. Part of format 3.

use bessemer_model::{
    MessageId, MessagePlace, Metadata, OrderingKey, Position, QueueName, ReservationId,
    ReservedMessage,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::message::{decode_extras, encode_extras, put_origin, take_origin};
use crate::codec::options::{put_labels, put_time, take_labels, take_time};
use crate::fault::DecodeError;

/// Messages as their task reserved them. It is a copy, so every attempt gets the same event, also
/// after the queue was cleared. Priorities and times to run are not kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageBatch {
    pub queue: QueueName,
    /// 1..=`WORKER_BATCH_MAX`, each with its body.
    pub messages: Vec<ReservedMessage>,
}

pub(crate) fn put_batch(writer: &mut Writer, batch: &MessageBatch) {
    writer.text(batch.queue.as_str());
    writer.list(&batch.messages, put_message);
}

pub(crate) fn take_batch(reader: &mut Reader<'_>) -> Result<MessageBatch, DecodeError> {
    Ok(MessageBatch { queue: QueueName::new(reader.text()?), messages: reader.list(take_message)? })
}

fn put_message(writer: &mut Writer, message: &ReservedMessage) {
    let ReservedMessage { id, body, reserved_count, reservation, metadata } = message;
    writer.fixed(id.0);
    writer.slice(body.as_deref().unwrap_or_default());
    writer.var(u64::from(*reserved_count));
    writer.raw(&reservation.0.to_be_bytes());
    put_time(writer, metadata.posted_at);
    put_time(writer, metadata.first_delivered_at);
    let extras = (!metadata.extras.is_empty()).then(|| encode_extras(&metadata.extras));
    writer.option(extras.as_deref(), Writer::slice);
    writer.option(metadata.dead_letter.as_deref(), put_origin);
    writer.option(metadata.labels.as_deref(), put_labels);
    writer.option(metadata.place.as_deref(), |writer, place| {
        writer.text(place.ordering_key.as_str());
        writer.var(place.position.0);
    });
}

fn take_message(reader: &mut Reader<'_>) -> Result<ReservedMessage, DecodeError> {
    Ok(ReservedMessage {
        id: MessageId(reader.fixed()?),
        body: Some(reader.slice()?.to_vec()),
        reserved_count: reader.var32()?,
        reservation: ReservationId(u128::from_be_bytes(reader.array()?)),
        metadata: Metadata {
            posted_at: take_time(reader)?,
            first_delivered_at: take_time(reader)?,
            extras: reader.option(|reader| decode_extras(reader.slice()?))?.unwrap_or_default(),
            dead_letter: reader.option(take_origin)?,
            labels: reader.option(take_labels)?,
            place: reader.option(|reader| {
                let ordering_key = OrderingKey::new(reader.text()?);
                Ok(Box::new(MessagePlace { ordering_key, position: Position(reader.var()?) }))
            })?,
            ..Metadata::default()
        },
    })
}
