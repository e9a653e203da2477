//! A row's key in a map in memory: ordered as its bytes are.
//!
//! Not here: what its bytes say (`tables`). Most are short, and lie in the map itself: a search that follows a
//! pointer for each key that it passes waits for memory most of its time (decision 0024).

use std::cmp::Ordering;

/// Bytes of a key that needs no memory of its own; those of messages and their timers have 8 to 26.
const SHORT_BYTES_MAX: usize = 30;

/// Any bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Key {
    /// The bytes, zeros, and last how many the bytes are: these are in the same order as the keys.
    Short([u8; SHORT_BYTES_MAX + 1]),
    Long(Box<[u8]>),
}

impl Key {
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

/// Its first and its last sixteen bytes, which a processor compares at once.
fn numbers(short: &[u8; SHORT_BYTES_MAX + 1]) -> (u128, u128) {
    let number = |bytes: Option<&[u8; 16]>| u128::from_be_bytes(*bytes.expect("there are more"));
    (number(short.first_chunk()), number(short.last_chunk()))
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        match (self, other) {
            (Key::Short(one), Key::Short(other)) => numbers(one).cmp(&numbers(other)),
            _ => self.bytes().cmp(other.bytes()),
        }
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_as_their_bytes_whatever_their_lengths() {
        let mut all: Vec<Vec<u8>> = Vec::new();
        for length in 0..=SHORT_BYTES_MAX + 2 {
            for fill in [0, 1, 0xff] {
                all.push(vec![fill; length]);
                for (at, other) in (0..length).flat_map(|at| [(at, 0), (at, 2)]) {
                    let mut bytes = vec![fill; length];
                    bytes[at] = other;
                    all.push(bytes);
                }
            }
        }
        let keys: Vec<Key> = all.iter().map(|bytes| Key::new(bytes)).collect();
        for (key, bytes) in keys.iter().zip(&all) {
            assert_eq!(key.bytes(), bytes);
            for (other_key, other) in keys.iter().zip(&all) {
                assert_eq!(key.cmp(other_key), bytes.cmp(other), "{bytes:?} and {other:?}");
            }
        }
    }
}
