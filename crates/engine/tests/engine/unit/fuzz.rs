//! Unit tests of `src/fuzz.rs`.

use bessemer_corpus::{Heap, check};

#[global_allocator]
static HEAP: Heap = Heap;

#[test]
fn an_entry_has_one_form_or_is_refused() {
    check("engine_entry", [0, 1], 5000, bessemer_engine::fuzz::entry);
}

#[test]
fn a_request_has_one_form_or_is_refused() {
    // The commands that are left out have the fields of a listed one.
    let security = [1, 3, 4, 6].map(|number| bessemer_engine::fuzz::SECURITY_KINDS + number);
    let routing = [1, 2, 3, 5, 6].map(|number| bessemer_engine::fuzz::ROUTING_KINDS + number);
    let queue = (1..=7).map(|number| bessemer_engine::fuzz::QUEUE_KINDS + number);
    let kinds = (0..=23)
        .chain(security)
        .chain(routing)
        .chain(queue)
        .chain([33, bessemer_engine::fuzz::EGRESS_KINDS + 4]);
    check("engine_request", kinds, 5000, bessemer_engine::fuzz::request);
}

#[test]
fn a_row_has_one_form_or_is_refused() {
    check("engine_row", 0..bessemer_engine::fuzz::ROW_KINDS, 5000, bessemer_engine::fuzz::row);
}
