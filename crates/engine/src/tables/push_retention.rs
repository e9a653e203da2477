//! Rows that account for the statuses of finished pushes, from cluster version 3.
//!
//! Table `Row`: `q` store → its range of statuses · `Y` project number → their size in all stores.
//! Table `Index`: `y` project number, store → nothing, for each range.
//! Invariant: a project's `bytes` is the sum over its ranges. An empty range and a size of 0 have
//! no row.

use bessemer_model::{Millis, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::{index, row};
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

pub(crate) fn range_key(store: StoreId) -> Vec<u8> {
    number_key(row::PUSH_STATUS_RANGE, store.0)
}

pub(crate) fn usage_key(project: u64) -> Vec<u8> {
    number_key(row::PUSH_STATUS_USAGE, project)
}

pub(crate) fn listed_key(project: u64, store: StoreId) -> Vec<u8> {
    bytes_key(index::PUSH_STATUS_STORE, project, &store.0.to_be_bytes())
}

/// A store has the statuses numbered `first..next`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StatusRange {
    pub project: u64,
    pub store: StoreId,
    pub first: u64,
    /// `first <= counted_from <= next`. Earlier statuses were written at cluster version 2, and are
    /// not in `bytes` yet.
    pub counted_from: u64,
    pub next: u64,
    pub bytes: u64,
    /// Of its `Timer::Statuses`.
    pub due: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StatusUsage {
    pub bytes: u64,
    /// Where the round-robin search for a store to evict from continues.
    pub cursor: StoreId,
    /// The store that was evicted from last. It may have no range any more.
    pub largest: StoreId,
}

impl StatusRange {
    pub fn encode(&self) -> Vec<u8> {
        let StatusRange { project, store, first, counted_from, next, bytes, due } = *self;
        let mut writer = Writer::with_capacity(32);
        writer.u8(VERSION);
        for number in [project, store.0, first, counted_from, next, bytes, due.0] {
            writer.var(number);
        }
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<StatusRange, DecodeError> {
        let mut reader = Reader::new("push status range", bytes);
        reader.version(VERSION)?;
        let row = StatusRange {
            project: reader.var()?,
            store: StoreId(reader.var()?),
            first: reader.var()?,
            counted_from: reader.var()?,
            next: reader.var()?,
            bytes: reader.var()?,
            due: Millis(reader.var()?),
        };
        reader.end()?;
        Ok(row)
    }
}

impl StatusUsage {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(16);
        writer.u8(VERSION);
        writer.var(self.bytes);
        writer.var(self.cursor.0);
        writer.var(self.largest.0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<StatusUsage, DecodeError> {
        let mut reader = Reader::new("push status usage", bytes);
        reader.version(VERSION)?;
        let row = StatusUsage {
            bytes: reader.var()?,
            cursor: StoreId(reader.var()?),
            largest: StoreId(reader.var()?),
        };
        reader.end()?;
        Ok(row)
    }
}
