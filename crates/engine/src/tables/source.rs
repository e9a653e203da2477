//! What a task was made of: part of its row.

use bessemer_model::{MessageId, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// A message, and the reservation under which the task has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    /// Of the queue, until that is cleared or deleted.
    pub store: StoreId,
    pub message: MessageId,
    pub generation: u64,
}

pub(crate) fn put(writer: &mut Writer, source: Option<&Source>) {
    match source {
        None => writer.u8(0),
        Some(Source { store, message, generation }) => {
            writer.u8(1);
            writer.var(store.0);
            writer.fixed(message.0);
            writer.var(*generation);
        }
    }
}

pub(crate) fn take(reader: &mut Reader<'_>) -> Result<Option<Source>, DecodeError> {
    if !reader.flag()? {
        return Ok(None);
    }
    let (store, message) = (StoreId(reader.var()?), MessageId(reader.fixed()?));
    Ok(Some(Source { store, message, generation: reader.var()? }))
}
