//! Histories that keep F1, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

fn gone() -> Story {
    story().post(0, 1).get(0, 1, 1, 1).ack(0, 1, 1)
}

#[test]
fn kept() {
    keeps(
        Check::FreshReads,
        vec![
            ("seen while it is there", story().post(0, 1).op(look(0, 1), Answer::Seen(true))),
            ("not seen when it is gone", gone().op(look(0, 1), Answer::Seen(false))),
            ("an ack whose answer was lost was never done", {
                let story = logged().does(post(0, &[1])).does(reserve_long(0, 1));
                story.op(Op::Ack(held(0, 1, 1)), Answer::Unknown).op(look(0, 1), Answer::Seen(true))
            }),
        ],
    );
    let nothing_certain = [
        ("not seen while an ack is under way", {
            let story = story().post(0, 1).get(0, 1, 1, 1).lasting(50).ack(0, 1, 1);
            story.op(look(0, 1), Answer::Seen(false))
        }),
        ("the dying move away", story().post(4, 1).op(look(4, 1), Answer::Seen(false))),
    ];
    for (name, story) in nothing_certain {
        let report = crate::judge(&story.history);
        assert!(report.broken.is_empty(), "{name}: {report}");
        assert!(!report.opportunities.contains_key(&Check::FreshReads), "{name}: {report}");
    }
}

#[test]
fn broken() {
    breaks(
        Check::FreshReads,
        vec![
            (
                "Redis-Raft: posted, and not seen",
                story().post(0, 1).op(look(0, 1), Answer::Seen(false)),
            ),
            ("acked, and seen", gone().op(look(0, 1), Answer::Seen(true))),
            ("the ack was never done, as the log tells, and yet it is not seen", {
                let story = logged().does(post(0, &[1])).does(reserve_long(0, 1));
                story
                    .op(Op::Ack(held(0, 1, 1)), Answer::Unknown)
                    .op(look(0, 1), Answer::Seen(false))
            }),
            ("one of the dying is not seen, and acked in its queue later", {
                let story = story().post(4, 1).op(look(4, 1), Answer::Seen(false));
                story.get(4, 1, 1, 1).ack(4, 1, 1)
            }),
            ("held, and not seen", {
                story().post(0, 1).get(0, 1, 1, 1).op(look(0, 1), Answer::Seen(false))
            }),
        ],
    );
}
