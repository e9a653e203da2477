//! The deduplication ids that a queue remembers.
//!
//! `i` store, digest of the id → `DeduplicationRow`.
//! Invariant: each row has exactly one `Timer::Forget`.

use bessemer_model::{MessageId, OrderingKey, ProjectId, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;

/// Names an id within a store. The digest keeps rows and timers short.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    pub store: StoreId,
    pub digest: [u8; 16],
}

impl Key {
    /// `scope` is the ordering key if ids are compared only within it.
    pub fn new(store: StoreId, scope: Option<&OrderingKey>, id: &str) -> Key {
        let mut writer = Writer::with_capacity(64);
        writer.option_text(scope.map(OrderingKey::as_str));
        writer.text(id);
        let hash = blake3::hash(&writer.finish());
        Key { store, digest: *hash.as_bytes().first_chunk().expect("a hash has 32 bytes") }
    }

    pub fn bytes(&self) -> Vec<u8> {
        bytes_key(row::DEDUPLICATION_OR_IMAGE, self.store.0, &self.digest)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeduplicationRow {
    /// The first message that had the id.
    pub message: MessageId,
    /// The project whose usage counts the row, which can outlive its store and its project.
    pub project: ProjectId,
    pub number: u64,
}

impl DeduplicationRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(48);
        writer.u8(VERSION);
        writer.fixed(self.message.0);
        writer.text(self.project.as_str());
        writer.var(self.number);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<DeduplicationRow, DecodeError> {
        let mut reader = Reader::new("deduplication row", bytes);
        reader.version(VERSION)?;
        let row = DeduplicationRow {
            message: MessageId(reader.fixed()?),
            project: ProjectId::new(reader.text()?),
            number: reader.var()?,
        };
        reader.end()?;
        Ok(row)
    }
}
