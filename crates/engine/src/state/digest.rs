//! What was written to rows, in a few bytes: a part of the hash chain, so that replicas whose rows go
//! apart are found out by the next entry that touches what differs.
//!
//! Not here: the chain (`engine.rs`). A checksum, not a hash: it finds accidents, one in 2³² not.

use bessemer_seam::kv::Table;

/// A write of up to so many bytes is summed in one piece: the ends of each piece go byte by byte.
const JOINED_BYTES_MAX: usize = 96;

/// Of writes, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Digest(u32);

impl Digest {
    /// Adds a write; `None` deletes.
    pub fn add(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) {
        let mut joined = [table as u8; JOINED_BYTES_MAX];
        joined[1..5].copy_from_slice(&(key.len() as u32).to_be_bytes());
        let value_bytes = value.map_or(u32::MAX, |value| value.len() as u32);
        joined[5..9].copy_from_slice(&value_bytes.to_be_bytes());
        let mut end = 9;
        for part in [key, value.unwrap_or_default()] {
            if let Some(room) = joined.get_mut(end..end + part.len()) {
                room.copy_from_slice(part);
                end += part.len();
            } else {
                self.append(&joined[..std::mem::take(&mut end)]);
                self.append(part);
            }
        }
        self.append(&joined[..end]);
    }

    fn append(&mut self, bytes: &[u8]) {
        self.0 = crc32c::crc32c_append(self.0, bytes);
    }

    pub fn to_bytes(self) -> [u8; 4] {
        self.0.to_be_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(writes: &[(Table, &str, Option<&str>)]) -> Digest {
        let mut digest = Digest::default();
        for (table, key, value) in writes {
            digest.add(*table, key.as_bytes(), value.map(str::as_bytes));
        }
        digest
    }

    #[test]
    fn it_is_the_checksum_of_lengths_key_and_value_however_long() {
        for (key, value) in [(1, 1), (1, 86), (1, 87), (88, 5), (200, 200)] {
            let head = [Table::Row as u8, 0, 0, 0, key, 0, 0, 0, value];
            let (key, value) = ("k".repeat(key.into()), "v".repeat(value.into()));
            let whole = crc32c::crc32c(&[&head, key.as_bytes(), value.as_bytes()].concat());
            assert_eq!(of(&[(Table::Row, &key, Some(&value))]), Digest(whole));
        }
    }

    #[test]
    fn every_part_of_a_write_and_the_order_count() {
        let first = [(Table::Row, "a", Some("1")), (Table::Row, "b", None)];
        assert_eq!(of(&first), of(&first));
        for other in [
            vec![first[1], first[0]],
            vec![first[0]],
            vec![(Table::Index, "a", Some("1")), first[1]],
            vec![(Table::Row, "a1", Some("")), first[1]],
            vec![first[0], (Table::Row, "b", Some(""))],
        ] {
            assert_ne!(of(&first), of(&other), "{other:?}");
        }
    }
}
