//! Encoding of a message's attributes, push headers, trace context and dead-letter origin.

use bessemer_model::{
    Attribute, DeadLetterOrigin, DeadLetterReason, Extras, MessageId, Millis, NewMessage, QueueName,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_message_options, take_message_options};
use crate::codec::trace::{put_trace, put_traces, take_trace, take_traces};
use crate::codec::work_fields::{put_headers, take_headers};
use crate::fault::DecodeError;

const VERSION: u8 = 1;
/// Tags of the fields in the prefix of a post.
const EXTRAS: u8 = 1;
const TRACES: u8 = 2;
const OPTIONS: u8 = 3;
/// Tag of a field of the stored extras.
const TRACE: u8 = 1;

pub(crate) fn put_attributes(writer: &mut Writer, attributes: &[Attribute]) {
    writer.list(attributes, |writer, Attribute { name, data_type, value }| {
        writer.text(name);
        writer.text(data_type);
        writer.slice(value);
    });
}

pub(crate) fn take_attributes(reader: &mut Reader<'_>) -> Result<Vec<Attribute>, DecodeError> {
    reader.list(|reader| {
        let (name, data_type) = (reader.text()?.into(), reader.text()?.into());
        Ok(Attribute { name, data_type, value: reader.slice()?.to_vec() })
    })
}

/// Without the trace context.
fn put_extras(writer: &mut Writer, extras: &Extras) {
    put_attributes(writer, &extras.attributes);
    put_headers(writer, &extras.push_headers);
}

fn take_extras(reader: &mut Reader<'_>) -> Result<Extras, DecodeError> {
    Ok(Extras {
        attributes: take_attributes(reader)?,
        push_headers: take_headers(reader)?,
        trace: None,
    })
}

pub(crate) fn encode_extras(extras: &Extras) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_extras(&mut writer, extras);
    writer.field(TRACE, extras.trace.as_ref(), put_trace);
    writer.finish()
}

pub(crate) fn decode_extras(bytes: &[u8]) -> Result<Extras, DecodeError> {
    let mut reader = Reader::new("message extras", bytes);
    reader.version(VERSION)?;
    let mut extras = take_extras(&mut reader)?;
    extras.trace = reader.field(TRACE, take_trace)?;
    reader.end()?;
    Ok(extras)
}

/// The extras and options of every message of a post, if any has some.
pub(crate) fn put_post_fields(writer: &mut Writer, messages: &[NewMessage]) {
    let is_used = messages.iter().any(|message| message.extras.has_entries());
    writer.field(EXTRAS, is_used.then_some(messages), |writer, messages| {
        messages.iter().for_each(|message| put_extras(writer, &message.extras));
    });
    put_traces(writer, TRACES, messages.iter().map(|message| message.extras.trace.as_ref()));
    let is_used = messages.iter().any(|message| !message.options.is_default());
    writer.field(OPTIONS, is_used.then_some(messages), |writer, messages| {
        messages.iter().for_each(|message| put_message_options(writer, &message.options));
    });
}

pub(crate) fn take_post_fields(
    reader: &mut Reader<'_>,
    messages: &mut [NewMessage],
) -> Result<(), DecodeError> {
    reader.field(EXTRAS, |reader| {
        for message in messages.iter_mut() {
            message.extras = take_extras(reader)?;
        }
        // Each value has one form.
        match messages.iter().all(|message| message.extras.is_empty()) {
            true => Err(reader.malformed()),
            false => Ok(()),
        }
    })?;
    take_traces(reader, TRACES, messages.iter_mut().map(|message| &mut message.extras.trace))?;
    reader.field(OPTIONS, |reader| {
        for message in messages.iter_mut() {
            message.options = take_message_options(reader)?;
        }
        match messages.iter().all(|message| message.options.is_default()) {
            true => Err(reader.malformed()),
            false => Ok(()),
        }
    })?;
    Ok(())
}

pub(crate) fn put_origin(writer: &mut Writer, origin: &DeadLetterOrigin) {
    writer.text(origin.queue.as_str());
    writer.var(origin.at.0);
    match &origin.reason {
        DeadLetterReason::MaxReservations => writer.u8(1),
        DeadLetterReason::NoRetry => writer.u8(3),
        DeadLetterReason::Manual => writer.u8(4),
        DeadLetterReason::PushFailed { source, subscribers } => {
            writer.u8(2);
            writer.fixed(source.0);
            writer.list(subscribers, |writer, name| writer.text(name));
        }
    }
}

pub(crate) fn take_origin(reader: &mut Reader<'_>) -> Result<Box<DeadLetterOrigin>, DecodeError> {
    let (queue, at) = (QueueName::new(reader.text()?), Millis(reader.var()?));
    let reason = match reader.u8()? {
        1 => DeadLetterReason::MaxReservations,
        3 => DeadLetterReason::NoRetry,
        4 => DeadLetterReason::Manual,
        2 => DeadLetterReason::PushFailed {
            source: MessageId(reader.fixed()?),
            subscribers: reader.list(|reader| reader.text().map(Into::into))?,
        },
        other => return Err(reader.unknown(other)),
    };
    Ok(Box::new(DeadLetterOrigin { queue, at, reason }))
}
