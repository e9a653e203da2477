//! Histories that keep L2, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

fn healed() -> Story {
    let mut story = story();
    (story.history.rules.writes_within_ns, story.history.rules.drained_within_ns) = (100, 1_000);
    story.heals()
}

/// A queue that takes no posts, while another one is emptied.
fn closed(answer: Answer) -> Story {
    let story = healed().post(1, 1).get(1, 1, 1, 1).ack(1, 1, 1);
    let story = story.op(post(0, &[2]), Answer::NotDone).wait(200);
    story.op(post(0, &[2]), answer).drained()
}

#[test]
fn kept() {
    let emptied = |story: Story| story.get(0, 1, 1, 1).ack(0, 1, 1).drained();
    keeps(
        Check::Posts,
        vec![
            ("a post succeeds soon", emptied(healed().post(0, 1))),
            ("a leader was elected first", {
                let story = healed().op(post(0, &[2]), Answer::NotDone).wait(50);
                emptied(story.op(post(0, &[3]), Answer::NotDone).post(0, 1))
            }),
            ("one token was revoked before", {
                let story = healed().with(1).op(post(0, &[2]), Answer::Unauthorized).wait(200);
                emptied(story.with(1).op(post(0, &[3]), Answer::Unauthorized).post(0, 1))
            }),
        ],
    );
}

#[test]
fn broken() {
    let full = bessemer_model::rejection::Quotum::Messages;
    let full = bessemer_model::Rejection::OverQuota { what: full, limit: 0 };
    breaks(
        Check::Posts,
        vec![
            ("reserves and acks go on, and posts do not", closed(Answer::NotDone)),
            ("nobody knows what becomes of them", closed(Answer::Unknown)),
            ("the operator is not let in", closed(Answer::Unauthorized)),
            ("queues that are empty are full", closed(Answer::Refused(full))),
        ],
    );
}
