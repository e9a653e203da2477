//! What a task was made of: part of its row.

use bessemer_model::{MessageId, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// A message, and the reservation under which the task has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Source {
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

/// The messages of a task that gets an SQS event. Needs cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BatchRow {
    pub counts: BatchCounts,
    /// In the order of the event. Empty once the task has ended.
    pub held: Vec<Source>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchCounts {
    pub messages: u32,
    /// 0 until the task ends; all of them unless it completed.
    pub failed: u32,
}

impl BatchRow {
    pub fn put(writer: &mut Writer, batch: &BatchRow) {
        writer.var(batch.counts.messages.into());
        writer.var(batch.counts.failed.into());
        writer.list(&batch.held, |writer, source| put(writer, Some(source)));
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<BatchRow, DecodeError> {
        let counts = BatchCounts { messages: reader.var32()?, failed: reader.var32()? };
        let held = reader.list(|reader| take(reader)?.ok_or_else(|| reader.malformed()))?;
        Ok(BatchRow { counts, held })
    }
}
