//! Logs of tasks. A task has one log: what its attempts wrote, one after the other.
//!
//! Table `Body`: task id, number of the row → `LogRow`. Row `n` holds bytes of the log from
//! `n * LOG_ROW_BYTES` on, as many at most; fewer where a gap begins or ends, or the log does.
//! Invariant: a `LogSpan` says what its rows add up to.

use std::ops::Range;

use bessemer_model::TaskId;
use bessemer_model::limits::LOG_ROW_BYTES;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// Which rows there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogSpan {
    /// No byte before this one is kept.
    pub first: u64,
    /// The byte after the last that is known.
    pub next: u64,
    /// Of all its rows, as they are written.
    pub bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogRow {
    /// Bytes that are missing before the first one here: fewer than `LOG_ROW_BYTES`.
    pub missing: u32,
    pub bytes: Vec<u8>,
}

pub(crate) fn key(task: TaskId, row: u64) -> Vec<u8> {
    [task.0.to_be_bytes(), row.to_be_bytes()].concat()
}

/// The row that holds a byte, and how many are before it there.
pub(crate) fn place(byte: u64) -> (u64, usize) {
    (byte / LOG_ROW_BYTES as u64, (byte % LOG_ROW_BYTES as u64) as usize)
}

/// The first byte that a row can hold.
pub(crate) fn begin(row: u64) -> u64 {
    row * LOG_ROW_BYTES as u64
}

impl LogSpan {
    /// Numbers of the rows that there may be.
    pub fn rows(&self) -> Range<u64> {
        if self.bytes == 0 { 0..0 } else { place(self.first).0..place(self.next - 1).0 + 1 }
    }

    pub fn put(&self, writer: &mut Writer) {
        writer.var(self.first);
        writer.var(self.next);
        writer.var(self.bytes);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<LogSpan, DecodeError> {
        let span = LogSpan { first: reader.var()?, next: reader.var()?, bytes: reader.var()? };
        let holds = span.first < span.next || span.bytes == 0;
        if holds { Ok(span) } else { Err(reader.malformed()) }
    }
}

impl LogRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(3 + self.bytes.len());
        writer.var(u64::from(self.missing));
        writer.raw(&self.bytes);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<LogRow, DecodeError> {
        let mut reader = Reader::new("log row", bytes);
        let row = LogRow { missing: reader.var32()?, bytes: reader.rest().to_vec() };
        let holds = row.missing as usize + row.bytes.len() <= LOG_ROW_BYTES;
        if holds { Ok(row) } else { Err(reader.malformed()) }
    }
}
