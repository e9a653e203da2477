//! Encoding of message options, queue options, and changes to them.

use bessemer_model::{
    Labels, MessageOptions, Millis, OptionsPatch, Pause, Priority, QueueOptions, Rules, TextChanges,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{index_of, take_listed};
use crate::fault::DecodeError;

/// Each is encoded as its index. Only append.
pub(crate) const RULES: [Rules; 2] = [Rules::Native, Rules::Sqs];

/// One byte, whose lowest bit is the first flag.
pub(crate) fn put_flags<const N: usize>(writer: &mut Writer, flags: [bool; N]) {
    writer.u8(flags.iter().rev().fold(0, |bits, flag| bits << 1 | u8::from(*flag)));
}

pub(crate) fn take_flags<const N: usize>(
    reader: &mut Reader<'_>,
) -> Result<[bool; N], DecodeError> {
    let bits = reader.u8()?;
    if u32::from(bits) >> N != 0 {
        return Err(reader.unknown(bits));
    }
    Ok(std::array::from_fn(|index| bits >> index & 1 == 1))
}

pub(crate) fn put_time(writer: &mut Writer, time: Option<Millis>) {
    writer.option_var(time.map(|time| time.0));
}

pub(crate) fn take_time(reader: &mut Reader<'_>) -> Result<Option<Millis>, DecodeError> {
    Ok(reader.option_var()?.map(Millis))
}

pub(crate) fn take_text(reader: &mut Reader<'_>) -> Result<Option<Box<str>>, DecodeError> {
    Ok(reader.option_text()?.map(Into::into))
}

pub(crate) fn put_labels(writer: &mut Writer, labels: &Labels) {
    let Labels { deduplication_id, group, sender, aws_trace_header } = labels;
    for text in [deduplication_id, group, sender, aws_trace_header] {
        writer.option_text(text.as_deref());
    }
}

pub(crate) fn take_labels(reader: &mut Reader<'_>) -> Result<Box<Labels>, DecodeError> {
    Ok(Box::new(Labels {
        deduplication_id: take_text(reader)?,
        group: take_text(reader)?,
        sender: take_text(reader)?,
        aws_trace_header: take_text(reader)?,
    }))
}

pub(crate) fn put_message_options(writer: &mut Writer, options: &MessageOptions) {
    let MessageOptions { priority, time_to_run, never_expires, overrides_delay, labels } = options;
    put_flags(writer, [*never_expires, *overrides_delay]);
    writer.var(priority.0.into());
    put_time(writer, *time_to_run);
    writer.option(labels.as_deref(), put_labels);
}

pub(crate) fn take_message_options(reader: &mut Reader<'_>) -> Result<MessageOptions, DecodeError> {
    let [never_expires, overrides_delay] = take_flags(reader)?;
    Ok(MessageOptions {
        never_expires,
        overrides_delay,
        priority: Priority(reader.var32()?),
        time_to_run: take_time(reader)?,
        labels: reader.option(take_labels)?,
    })
}

pub(crate) fn put_queue_options(writer: &mut Writer, options: &QueueOptions) {
    let QueueOptions {
        fifo,
        content_deduplication,
        deduplicate_per_key,
        never_expire,
        rotate_returned,
        delay,
        wait,
        message_bytes_max,
        pause,
    } = *options;
    put_flags(
        writer,
        [fifo, content_deduplication, deduplicate_per_key, never_expire, rotate_returned],
    );
    writer.var(delay.0);
    writer.var(wait.0);
    writer.var(message_bytes_max.into());
    writer.option(pause, |writer, Pause { since, until }| {
        writer.var(since.0);
        writer.var(until.0);
    });
}

pub(crate) fn take_queue_options(reader: &mut Reader<'_>) -> Result<QueueOptions, DecodeError> {
    let [fifo, content_deduplication, deduplicate_per_key, never_expire, rotate_returned] =
        take_flags(reader)?;
    Ok(QueueOptions {
        fifo,
        content_deduplication,
        deduplicate_per_key,
        never_expire,
        rotate_returned,
        delay: Millis(reader.var()?),
        wait: Millis(reader.var()?),
        message_bytes_max: reader.var32()?,
        pause: reader.option(|reader| {
            Ok(Pause { since: Millis(reader.var()?), until: Millis(reader.var()?) })
        })?,
    })
}

pub(crate) fn put_options_patch(writer: &mut Writer, patch: &OptionsPatch) {
    let OptionsPatch {
        rules,
        create_only,
        fifo,
        content_deduplication,
        deduplicate_per_key,
        never_expire,
        rotate_returned,
        delay,
        wait,
        message_bytes_max,
        replace_tags,
        tags,
        attributes,
        expected_attributes,
    } = patch;
    writer.u8(index_of(&RULES, rules));
    put_flags(writer, [*create_only, *replace_tags, rotate_returned.is_some()]);
    if let Some(flag) = rotate_returned {
        writer.u8(u8::from(*flag));
    }
    for flag in [fifo, content_deduplication, deduplicate_per_key, never_expire] {
        writer.option(flag.map(u8::from), Writer::u8);
    }
    put_time(writer, *delay);
    put_time(writer, *wait);
    writer.option_var(message_bytes_max.map(u64::from));
    for changes in [tags, attributes, expected_attributes] {
        writer.list(changes, |writer, (name, value)| {
            writer.text(name);
            writer.option_text(value.as_deref());
        });
    }
}

pub(crate) fn take_options_patch(reader: &mut Reader<'_>) -> Result<OptionsPatch, DecodeError> {
    let rules = take_listed(reader, &RULES)?;
    let [create_only, replace_tags, sets_rotation] = take_flags(reader)?;
    Ok(OptionsPatch {
        rules,
        create_only,
        replace_tags,
        rotate_returned: sets_rotation.then(|| reader.flag()).transpose()?,
        fifo: reader.option(Reader::flag)?,
        content_deduplication: reader.option(Reader::flag)?,
        deduplicate_per_key: reader.option(Reader::flag)?,
        never_expire: reader.option(Reader::flag)?,
        delay: take_time(reader)?,
        wait: take_time(reader)?,
        message_bytes_max: reader.option_var32()?,
        tags: take_changes(reader)?,
        attributes: take_changes(reader)?,
        expected_attributes: take_changes(reader)?,
    })
}

fn take_changes(reader: &mut Reader<'_>) -> Result<TextChanges, DecodeError> {
    reader.list(|reader| Ok((reader.text()?.into(), take_text(reader)?)))
}
