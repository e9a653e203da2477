//! Histories that keep S1, and histories that break it. In a story, log time and true time are one.

use super::*;
use crate::fixtures::{Story, *};

/// The same, with tasks that may not run at once.
fn apart(overlap: Overlap) -> Story {
    let mut story = scheduled();
    story.history.work.schedules[0].overlap = overlap;
    story
}

/// A schedule with slots at 100 and at 200; what its tasks are given is 1.
fn scheduled() -> Story {
    story().schedules(1, &[100, 200]).wait(100)
}

fn waited(mut story: Story) -> Story {
    story.history.work.waited = true;
    story
}

#[test]
fn kept() {
    keeps(
        Check::Slots,
        vec![
            ("each slot once", waited(scheduled().given(1, 1).wait(100).given(2, 1))),
            (
                "both late, after a while without a leader",
                waited(scheduled().wait(200).given(1, 1).given(2, 1)),
            ),
            ("its runner was lost", scheduled().given(1, 1).runs(1, 2, 2, 5)),
            ("both at once", waited(scheduled().wait(200).lasting(50).given(1, 1).given(2, 1))),
            (
                "one after the other",
                waited(apart(Overlap::Queue).given(1, 1).wait(100).given(2, 1)),
            ),
            ("the second left out", waited(apart(Overlap::Skip).given(1, 1))),
            ("the first replaced", waited(apart(Overlap::Replace).wait(100).given(2, 1))),
        ],
    );
}

#[test]
fn broken() {
    breaks(
        Check::Slots,
        vec![
            ("one slot twice", scheduled().given(1, 1).given(2, 1)),
            ("before its time", story().schedules(1, &[100]).given(1, 1)),
            ("one task more than slots", scheduled().wait(200).given(1, 1).given(2, 1).given(3, 1)),
            ("a slot left out", waited(scheduled().wait(200).given(1, 1))),
            ("a slot left out of a queue", waited(apart(Overlap::Queue).wait(200).given(1, 1))),
            ("both left out", waited(apart(Overlap::Skip).wait(200))),
            ("the last one left out", waited(apart(Overlap::Replace).given(1, 1))),
            ("two at once", apart(Overlap::Skip).wait(200).lasting(50).given(1, 1).given(2, 1)),
        ],
    );
}
