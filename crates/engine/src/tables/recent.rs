//! Ids that a queue remembers for `DEDUPLICATION_WINDOW`: deduplication ids and receive attempts.
//!
//! `i` store, digest of the id → `RecentRow`.
//! Invariant: each row has exactly one `Timer::Forget`, which is due at `RecentRow::due`.

use bessemer_model::{Millis, OrderingKey, ProjectId, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::bytes_key;

const VERSION: u8 = 1;
const DEDUPLICATION: u8 = 1;
const ATTEMPT: u8 = 2;

/// Names an id within a store. The digest keeps rows and timers short.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Key {
    pub store: StoreId,
    pub digest: [u8; 16],
}

impl Key {
    /// `scope` is the ordering key if ids are compared only within it.
    pub fn deduplication(store: StoreId, scope: Option<&OrderingKey>, id: &str) -> Key {
        Key::new(store, DEDUPLICATION, scope.map(OrderingKey::as_str), id)
    }

    pub fn attempt(store: StoreId, id: &str) -> Key {
        Key::new(store, ATTEMPT, None, id)
    }

    fn new(store: StoreId, kind: u8, scope: Option<&str>, id: &str) -> Key {
        let mut writer = Writer::with_capacity(64);
        writer.u8(kind);
        writer.option_text(scope);
        writer.text(id);
        let hash = blake3::hash(&writer.finish());
        Key { store, digest: *hash.as_bytes().first_chunk().expect("a hash has 32 bytes") }
    }

    pub fn bytes(&self) -> Vec<u8> {
        bytes_key(b'i', self.store.0, &self.digest)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RecentRow {
    pub due: Millis,
    /// The project whose usage counts the row, which can outlive its store and its project.
    pub project: ProjectId,
    pub number: u64,
    pub value: Vec<u8>,
}

impl RecentRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.var(self.due.0);
        writer.text(self.project.as_str());
        writer.var(self.number);
        writer.slice(&self.value);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<RecentRow, DecodeError> {
        let mut reader = Reader::new("recent id row", bytes);
        reader.version(VERSION)?;
        let row = RecentRow {
            due: Millis(reader.var()?),
            project: ProjectId::new(reader.text()?),
            number: reader.var()?,
            value: reader.slice()?.to_vec(),
        };
        reader.end()?;
        Ok(row)
    }
}
