//! Unit tests of `src/tables/function_history.rs`.

use bessemer_engine::internals::tables::function_history::*;
use bessemer_model::CodeId;

#[test]
fn a_larger_size_comes_first_unless_it_is_within_a_quarter() {
    let key = |size| size_key(1, CodeId(1), SIZES[1], size_class(size));
    for size in (0..5_000).chain([1 << 40, u64::MAX / 2]) {
        assert!(key(size + 1) <= key(size) && key(size + size / 4 + 1) < key(size), "{size}");
    }
}
