//! Histories that keep T4, and histories that break it.

use super::*;
use crate::fixtures::*;

#[test]
fn kept() {
    keeps(
        Check::NoOverlap,
        vec![
            ("one after the other", story().runs(1, 1, 1, 5).runs(1, 2, 2, 5)),
            ("three runners were lost", story().runs(1, 1, 1, 9).runs(1, 2, 2, 9).runs(1, 3, 3, 9)),
            ("beside another task", story().runs(2, 1, 1, 100).runs(1, 1, 2, 5).runs(1, 2, 3, 5)),
        ],
    );
}

#[test]
fn broken() {
    let long = || story().runs(1, 1, 1, 100);
    breaks(
        Check::NoOverlap,
        vec![
            ("the next begins too soon", long().runs(1, 2, 2, 5)),
            (
                "the first never ended",
                story().runs(1, 1, 1, u64::MAX / 2).wait(500).runs(1, 2, 2, 5),
            ),
            ("the first outlasts the second", long().wait(20).runs(1, 2, 2, 5).runs(1, 3, 3, 5)),
        ],
    );
}
