//! Unit tests of `src/tables/prefixes.rs`.

use bessemer_engine::internals::tables::prefixes::{index, row};

/// Otherwise two kinds of rows could have the same key, or a scan of one would find the other.
#[test]
fn no_entry_of_a_table_matches_the_start_of_another() {
    for all in [row::ALL, index::ALL] {
        for one in all {
            let matched: Vec<_> = all.iter().filter(|other| one.matches(other)).collect();
            assert_eq!(matched, [one]);
        }
    }
}
