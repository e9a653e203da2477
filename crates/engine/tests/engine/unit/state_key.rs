//! Unit tests of `src/state/key.rs`.

use bessemer_engine::internals::state::key::*;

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
