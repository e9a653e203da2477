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

#[test]
fn a_batch_counts_for_the_messages_that_did_not_fail() {
    let batch = |done: &[Uid]| {
        let mut story = waited(posted().looks(1, DONE));
        story.history.work.posted.push(8);
        story.history.work.batches.insert(TaskId(1), done.to_vec());
        story
    };
    let retried = |story: Story| story.given(2, 7).looks(2, DONE);
    keeps(
        Check::WorkedOnce,
        vec![
            ("all done", batch(&[7, 8])),
            ("dead", dead(batch(&[8]))),
            ("retried", retried(batch(&[8]))),
        ],
    );
    breaks(
        Check::WorkedOnce,
        vec![
            ("a failure is acked", batch(&[8])),
            ("done and dead", dead(batch(&[7, 8]))),
            ("a success returns", retried(batch(&[7, 8]))),
        ],
    );
}
