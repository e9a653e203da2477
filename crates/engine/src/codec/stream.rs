//! Encoding of stream items, in commands and rows. Added by format 6.

use bessemer_model::TaskId;
use bessemer_model::work::stream::{AppendStream, StreamItem};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

pub(crate) fn put_command(writer: &mut Writer, command: &AppendStream) {
    writer.fixed(command.task.0);
    writer.var(command.attempt.into());
    writer.var(command.offset);
    writer.list(&command.items, put_item);
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<AppendStream, DecodeError> {
    Ok(AppendStream {
        task: TaskId(reader.fixed()?),
        attempt: reader.var32()?,
        offset: reader.var()?,
        items: reader.list(take_item)?,
    })
}

pub(crate) fn put_item(writer: &mut Writer, item: &StreamItem) {
    writer.text(&item.value);
    writer.text(&item.step);
}

pub(crate) fn take_item(reader: &mut Reader<'_>) -> Result<StreamItem, DecodeError> {
    Ok(StreamItem { value: reader.text()?.into(), step: reader.text()?.into() })
}
