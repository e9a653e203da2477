//! Histories that keep T2, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

/// A task that ended well.
fn done() -> Story {
    story().runs(1, 1, 1, 10).looks(1, Some(End::Complete))
}

#[test]
fn kept() {
    let waited = |mut story: Story| {
        story.history.work.waited = true;
        story
    };
    keeps(
        Check::EndOnce,
        vec![
            (
                "it runs, then it is complete",
                waited(story().looks(1, None).runs(1, 1, 1, 10).looks(1, Some(End::Complete))),
            ),
            ("the same end each time", done().looks(1, Some(End::Complete))),
            ("cancelled before it ran", waited(story().looks(2, Some(End::Cancelled)))),
            (
                "its runner was lost after it had ended well",
                story().runs(1, 1, 1, 10).looks(1, Some(End::Error)),
            ),
        ],
    );
}

#[test]
fn broken() {
    let mut endless = story().looks(1, None);
    endless.history.work.waited = true;
    let mut vanished = done();
    vanished.history.work.vanished.push(TaskId(1));
    breaks(
        Check::EndOnce,
        vec![
            ("another end", done().looks(1, Some(End::Error))),
            ("it runs again", done().looks(1, None)),
            ("complete without a worker", story().looks(1, Some(End::Complete))),
            ("it never ends", endless),
            ("it vanishes", vanished),
        ],
    );
}
