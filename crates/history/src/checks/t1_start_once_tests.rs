//! Histories that keep T1, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

#[test]
fn kept() {
    keeps(
        Check::StartOnce,
        vec![
            ("one attempt", story().runs(1, 1, 1, 10)),
            ("the next attempt, elsewhere", story().runs(1, 1, 1, 10).runs(1, 2, 2, 10)),
            ("two tasks on one runner", story().runs(1, 1, 1, 10).runs(2, 1, 1, 10)),
        ],
    );
}

#[test]
fn broken() {
    let again = |runner: u64| -> Story { story().runs(1, 1, 1, 10).runs(1, 1, runner, 10) };
    breaks(
        Check::StartOnce,
        vec![
            ("a runner that was restarted starts it again", again(1)),
            ("two runners have it", again(2)),
            ("after another attempt", story().runs(1, 1, 1, 5).runs(1, 2, 2, 5).runs(1, 1, 1, 5)),
        ],
    );
}
