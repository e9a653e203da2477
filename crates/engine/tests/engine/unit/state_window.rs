//! Unit tests of `src/state/window.rs`.

use bessemer_engine::internals::state::window::*;
use bessemer_model::{Position, StoreId};

#[test]
fn a_full_window_gives_up_its_far_end() {
    let mut window = Window::new(0u64);
    assert_eq!(window.first(), Err(&0));
    window.extend([], None);
    for item in 0..=WINDOW_ITEMS_MAX as u64 {
        window.put(item);
    }
    assert_eq!(window.horizon, Some(WINDOW_ITEMS_MAX as u64));
    window.put(u64::MAX);
    assert_eq!(window.items.len(), WINDOW_ITEMS_MAX);
    for item in 0..WINDOW_ITEMS_MAX as u64 {
        assert_eq!(window.first(), Ok(Some(&item)));
        window.remove(&item);
    }
    assert_eq!(window.first(), Err(&(WINDOW_ITEMS_MAX as u64)));
}

#[test]
fn the_window_used_longest_ago_goes_first() {
    let mut ready = ReadyWindows::default();
    let stores = READY_WINDOWS_MAX as u64 + 1;
    for store in 0..stores {
        ready.open(StoreId(store), Position(0));
    }
    ready.open(StoreId(0), Position(0));
    ready.shrink(StoreId(0));
    assert_eq!(ready.windows.len(), READY_WINDOWS_MAX);
    assert!(ready.windows.contains_key(&StoreId(0)));
    assert!(!ready.windows.contains_key(&StoreId(1)));
}

#[test]
fn a_rollback_forgets_what_changed() {
    let mut ready = ReadyWindows::default();
    for store in [1, 2] {
        ready.open(StoreId(store), Position(0));
        ready.with(StoreId(store), |window| window.extend([Position(5)], None));
    }
    ready.mark();
    ready.with(StoreId(1), |window| window.remove(&Position(5)));
    ready.rollback();
    assert!(!ready.windows.contains_key(&StoreId(1)));
    assert_eq!(ready.items, 1);
}
