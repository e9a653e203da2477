//! Histories that keep T3, and histories that break it. Runners have two slots; one task of code 1 may run
//! at once, and four of the project.

use super::*;
use crate::fixtures::{Story, *};
use crate::work::Kept;

/// One of the slots of runner 1 is another project's.
fn with_kept(mut story: Story) -> Story {
    story.history.work.kept = Some(Kept { runner: NodeId(1), project: 7, others_max: 1 });
    story
}

fn of_code(mut story: Story, code: CodeNumber) -> Story {
    story.history.work.runs.iter_mut().for_each(|run| run.code = code);
    story
}

#[test]
fn kept() {
    keeps(
        Check::Capacity,
        vec![
            ("both slots", story().runs(1, 1, 1, 100).runs(2, 1, 1, 100)),
            ("one after the other", of_code(story().runs(1, 1, 1, 5).runs(2, 1, 2, 5), 1)),
            ("its own slot, and another's", with_kept(story().runs(1, 1, 1, 100).runs(2, 1, 2, 9))),
            ("four on two runners", {
                let one = story().runs(1, 1, 1, 100).runs(2, 1, 1, 100);
                one.runs(3, 1, 2, 100).runs(4, 1, 2, 100)
            }),
        ],
    );
}

#[test]
fn broken() {
    let three = story().runs(1, 1, 1, 100).runs(2, 1, 1, 100).runs(3, 1, 1, 100);
    breaks(
        Check::Capacity,
        vec![
            ("a third on one runner", three),
            (
                "in a slot that another has reserved",
                with_kept(story().runs(1, 1, 1, 100).runs(2, 1, 1, 100)),
            ),
            ("a fifth of the project", {
                let two = story().runs(1, 1, 1, 100).runs(2, 1, 1, 100);
                two.runs(3, 1, 2, 100).runs(4, 1, 2, 100).runs(5, 1, 3, 100)
            }),
            (
                "two of a code that allows one",
                of_code(story().runs(1, 1, 1, 100).runs(2, 1, 2, 5), 1),
            ),
            (
                "one that never ends",
                of_code(story().runs(1, 1, 1, u64::MAX / 2).runs(2, 1, 2, 5), 1),
            ),
        ],
    );
}
