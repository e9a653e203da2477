//! Unit tests of `src/schedule/overlap.rs`.

use bessemer_engine::internals::schedule::overlap::*;
use bessemer_model::Rejection;
use bessemer_model::rejection::Quotum;

#[test]
fn stored_rejections_keep_their_released_wording() {
    let text = |what| stored_text(&Rejection::OverQuota { what, limit: 7 });
    assert_eq!(
        stored_text_v4(&Rejection::OverQuota { what: Quotum::PayloadBytes, limit: 4 << 30 }),
        "The fixed limit of 4 GiB for the payloads of unfinished tasks is reached. Wait, or \
         cancel some tasks"
    );
    let end = "is reached; remove some or ask the operator to raise it";
    assert_eq!(text(Quotum::Tasks), format!("The limit of 7 tasks without an end {end}"));
    assert_eq!(
        text(Quotum::PayloadBytes),
        format!("The limit of 7 bytes that tasks without an end are given {end}")
    );
}
