//! What was written to rows, in a few bytes: a part of the hash chain, so that replicas whose rows go
//! apart are found out by the next entry that touches what differs.
//!
//! Not here: the chain (`engine.rs`). A checksum, not a hash: it finds accidents, one in 2³² not.

use bessemer_seam::kv::Table;

/// Small writes are summed together, up to this size: a call costs more than their bytes.
const BUFFER_BYTES_MAX: usize = 4 << 10;
/// A key or value above this size is summed in place.
const COPIED_BYTES_MAX: usize = 512;

/// Of writes, in their order.
#[derive(Default)]
pub struct Digest {
    sum: u32,
    /// Bytes that are not in `sum` yet.
    buffer: Vec<u8>,
}

impl Digest {
    /// Adds a write; `None` deletes.
    pub fn add(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) {
        let value_bytes = value.map_or(u32::MAX, |value| value.len() as u32);
        self.buffer.push(table as u8);
        self.buffer.extend_from_slice(&(key.len() as u32).to_be_bytes());
        self.buffer.extend_from_slice(&value_bytes.to_be_bytes());
        for part in [key, value.unwrap_or_default()] {
            if part.len() > COPIED_BYTES_MAX || self.buffer.len() > BUFFER_BYTES_MAX {
                self.flush();
                self.sum = crc32c::crc32c_append(self.sum, part);
            } else {
                self.buffer.extend_from_slice(part);
            }
        }
    }

    fn flush(&mut self) {
        self.sum = crc32c::crc32c_append(self.sum, &self.buffer);
        self.buffer.clear();
    }

    /// The checksum of the writes since the last call.
    pub fn take(&mut self) -> u32 {
        self.flush();
        std::mem::take(&mut self.sum)
    }
}
