//! Histories that keep Q10, and histories that break it.

use bessemer_model::RetryKey;

use super::*;
use crate::fixtures::{Story, *};

fn held_one() -> Story {
    logged().does(post(0, &[1])).does(reserve_long(0, 1))
}

/// Message 1 is being removed, and reads meanwhile see it, or not, one after the other.
fn meanwhile(seen: &[bool]) -> Story {
    let ack = Op::Ack(held(0, 1, 1));
    let story = held_one().applies(&ack).lasting(100).op(ack, Answer::Acked(1));
    let read = |story: Story, seen: &bool| story.op(look(0, 1), Answer::Seen(*seen));
    seen.iter().fold(story, read)
}

#[test]
fn kept() {
    keeps(
        Check::Linear,
        vec![
            ("a keyed reserve that came again, when one of two was gone", {
                let mut story = logged().does(post(0, &[1, 2])).applies(&reserve_long(0, 2));
                let last = story.history.applied.last_mut().expect("it was just applied");
                last.request.retry = Some(RetryKey { key: "again".into(), request_hash: [0; 16] });
                let left = Answer::Reserved(vec![got(2, 2, 1)]);
                story.op(reserve_long(0, 2), Answer::Unknown).op(reserve_long(0, 2), left)
            }),
            ("every answer is that of its request", held_one().does(Op::Ack(held(0, 1, 1)))),
            ("two at once, in either order", {
                let story = logged().applies(&post(0, &[2])).applies(&post(0, &[1])).lasting(50);
                let first = Answer::Posted(vec![message(2)]);
                story.op(post(0, &[1]), first).op(post(0, &[2]), Answer::Posted(vec![message(1)]))
            }),
            ("a refusal of the log", {
                let story = held_one().does(Op::Ack(held(0, 1, 1)));
                story.does(Op::Ack(held(0, 1, 1)))
            }),
            ("a read sees what was there", {
                let story =
                    held_one().op(look(0, 1), Answer::Seen(true)).does(Op::Ack(held(0, 1, 1)));
                story.op(look(0, 1), Answer::Seen(false))
            }),
            ("reads during an ack see it once it is done", meanwhile(&[true, true, false, false])),
            ("two reads at once, of which one is late", {
                let story = meanwhile(&[]).lasting(50).op(look(0, 1), Answer::Seen(false));
                story.op(look(0, 1), Answer::Seen(true))
            }),
        ],
    );
}

#[test]
fn broken() {
    breaks(
        Check::Linear,
        vec![
            ("an answer that no request had", logged().op(post(0, &[1]), posted(&[1]))),
            ("Herlihy and Wing: answered before the other was asked, and applied after it", {
                let story = logged().applies(&post(0, &[2])).applies(&post(0, &[1]));
                let first = Answer::Posted(vec![message(2)]);
                story.op(post(0, &[1]), first).op(post(0, &[2]), Answer::Posted(vec![message(1)]))
            }),
            ("another count than the log's", {
                let story = logged().does(post(0, &[1])).applies(&reserve_long(0, 1));
                story.op(reserve_long(0, 1), Answer::Reserved(vec![got(1, 1, 2)]))
            }),
            ("refused, and the log did it", {
                let story = held_one().applies(&Op::Ack(held(0, 1, 1)));
                let stale = Answer::Refused(Rejection::ReservationStale { message: message(1) });
                story.op(Op::Ack(held(0, 1, 1)), stale)
            }),
            ("Redis-Raft: a read of the past", {
                held_one().does(Op::Ack(held(0, 1, 1))).op(look(0, 1), Answer::Seen(true))
            }),
            ("a read sees what an earlier one no longer saw", meanwhile(&[false, true])),
            ("a read of one message is older than one of another", {
                let story = logged().applies(&post(0, &[1])).applies(&post(0, &[2])).lasting(100);
                let story = story.op(post(0, &[1]), posted(&[1])).lasting(90);
                let story = story.op(post(0, &[2]), posted(&[2]));
                story.op(look(0, 2), Answer::Seen(true)).op(look(0, 1), Answer::Seen(false))
            }),
        ],
    );
}
