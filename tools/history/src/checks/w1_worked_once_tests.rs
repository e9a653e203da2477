//! Histories that keep W1, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

const DONE: Option<End> = Some(End::Complete);

fn waited(mut story: Story) -> Story {
    story.history.work.waited = true;
    story
}

/// Message 7 is posted, and task 1 has it.
fn posted() -> Story {
    let mut story = story().given(1, 7);
    story.history.work.posted.push(7);
    story
}

fn dead(mut story: Story) -> Story {
    story.history.work.dead.push(7);
    story
}

fn gave_back(mut story: Story) -> Story {
    story.history.work.gave_back.insert(TaskId(1));
    story
}

#[test]
fn kept() {
    let failed = || posted().looks(1, Some(End::Error));
    keeps(
        Check::WorkedOnce,
        vec![
            ("one task does it", waited(posted().looks(1, DONE))),
            ("the second does it", waited(failed().given(2, 7).looks(2, DONE))),
            ("it dies in the end", waited(dead(failed()))),
            ("nobody waited for it", failed()),
            (
                "a worker gave it back, and was fine",
                waited(gave_back(posted().looks(1, DONE).given(2, 7).looks(2, DONE))),
            ),
        ],
    );
}

#[test]
fn broken() {
    breaks(
        Check::WorkedOnce,
        vec![
            ("two tasks do it", posted().looks(1, DONE).given(2, 7).looks(2, DONE)),
            ("done and dead", dead(posted().looks(1, DONE))),
            ("it is lost when its task fails", waited(posted().looks(1, Some(End::Error)))),
            ("it is lost after it was given back", waited(gave_back(posted().looks(1, DONE)))),
        ],
    );
}
