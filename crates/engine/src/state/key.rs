//! A row's key in a map in memory: ordered as its bytes are.
//!
//! Not here: what its bytes say (`tables`). Most are short, and lie in the map itself: a search that follows a
//! pointer for each key that it passes waits for memory most of its time (decision 0024).

use std::cmp::Ordering;

/// Bytes of a key that needs no memory of its own; those of messages and their timers have 8 to 26.
pub const SHORT_BYTES_MAX: usize = 30;

/// Any bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Key {
    /// The bytes, zeros, and last how many the bytes are: these are in the same order as the keys.
    Short([u8; SHORT_BYTES_MAX + 1]),
    Long(Box<[u8]>),
}

impl Key {
    #[inline]
    pub fn new(bytes: &[u8]) -> Key {
        if bytes.len() > SHORT_BYTES_MAX {
            return Key::Long(bytes.into());
        }
        let mut short = [0; SHORT_BYTES_MAX + 1];
        short[..bytes.len()].copy_from_slice(bytes);
        short[SHORT_BYTES_MAX] = bytes.len() as u8;
        Key::Short(short)
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            Key::Short([bytes @ .., count]) => &bytes[..usize::from(*count)],
            Key::Long(bytes) => bytes,
        }
    }
}

/// Out of line, so that `cmp` is small enough to be inlined into a search.
#[inline(never)]
fn compare_bytes(one: &Key, other: &Key) -> Ordering {
    one.bytes().cmp(other.bytes())
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        let (Key::Short(one), Key::Short(two)) = (self, other) else {
            return compare_bytes(self, other);
        };
        let word = |bytes: &[u8]| u64::from_be_bytes(*bytes.first_chunk().expect("it is in range"));
        let at = |start: usize| word(&one[start..]).cmp(&word(&two[start..]));
        // The last word overlaps the one before it, and ends with the length.
        at(0).then_with(|| at(8)).then_with(|| at(16)).then_with(|| at(SHORT_BYTES_MAX - 7))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
