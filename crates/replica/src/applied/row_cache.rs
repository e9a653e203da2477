//! A small cache for rows that every command reads and few change: projects, code, pools.
//!
//! It is direct-mapped and reuses its buffers, so a row that is read only once costs one copy.
//! Invariant: after `clear`, nothing that was read before is returned.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;

use bessemer_seam::kv::Table;

const SLOTS: u64 = 1024;
/// Larger rows are not cached, which bounds the cache at about 4 MiB.
const VALUE_BYTES_MAX: usize = 4 << 10;

type See<'a> = &'a mut dyn FnMut(&[u8]);

#[derive(Default)]
pub(super) struct RowCache {
    slots: Vec<Slot>,
    generation: u64,
}

#[derive(Default)]
struct Slot {
    /// The slot is valid for this table, in this generation of the cache.
    valid_for: Option<(Table, u64)>,
    key: Vec<u8>,
    value: Vec<u8>,
    exists: bool,
}

impl RowCache {
    pub fn clear(&mut self) {
        self.generation += 1;
    }

    /// As `KvRead::show`. Calls `read` on a miss.
    pub fn show(
        &mut self,
        table: Table,
        key: &[u8],
        see: See<'_>,
        read: impl FnOnce(See<'_>) -> io::Result<bool>,
    ) -> io::Result<bool> {
        self.slots.resize_with(SLOTS as usize, Slot::default);
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
        let slot = &mut self.slots[(hash % SLOTS) as usize];
        if slot.valid_for == Some((table, self.generation)) && slot.key == key {
            if slot.exists {
                see(&slot.value);
            }
            return Ok(slot.exists);
        }
        slot.valid_for = None;
        let mut fits = true;
        slot.exists = read(&mut |value| {
            fits = value.len() <= VALUE_BYTES_MAX;
            if fits {
                value.clone_into(&mut slot.value);
            }
            see(value);
        })?;
        key.clone_into(&mut slot.key);
        slot.valid_for = fits.then_some((table, self.generation));
        Ok(slot.exists)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the store was read.
    fn misses(cache: &mut RowCache, key: &[u8], stored: Option<&[u8]>) -> bool {
        let (mut shown, mut is_read) = (None, false);
        let exists =
            cache.show(Table::Row, key, &mut |value| shown = Some(value.to_vec()), |see| {
                is_read = true;
                Ok(stored.map(see).is_some())
            });
        assert_eq!((exists.unwrap(), shown.as_deref()), (stored.is_some(), stored));
        is_read
    }

    #[test]
    fn small_and_missing_rows_are_read_once_and_large_ones_and_errors_each_time() {
        let (mut cache, large) = (RowCache::default(), vec![0; VALUE_BYTES_MAX + 1]);
        for (stored, again) in [(Some(&b"v"[..]), false), (None, false), (Some(&large[..]), true)] {
            cache.clear();
            assert!(
                cache
                    .show(Table::Row, b"k", &mut |_| (), |_| Err(io::Error::other("disk")))
                    .is_err()
            );
            assert!(misses(&mut cache, b"k", stored));
            assert_eq!(misses(&mut cache, b"k", stored), again);
        }
    }

    #[test]
    fn a_key_of_one_table_says_nothing_about_another() {
        let mut cache = RowCache::default();
        assert!(!cache.show(Table::Index, b"k", &mut |_| (), |_| Ok(false)).unwrap());
        assert!(misses(&mut cache, b"k", Some(b"v")));
    }

    #[test]
    fn keys_that_share_a_slot_keep_their_own_values() {
        let mut cache = RowCache::default();
        for key in (0..3 * SLOTS).map(u64::to_be_bytes) {
            assert!(misses(&mut cache, &key, Some(&key)));
        }
    }
}
