//! Histories that keep K1, and histories that break it.

use bessemer_model::{Command, Millis, Outcome, ReservedMessage};

use super::*;
use crate::event::Answer;
use crate::fixtures::{Story, *};

fn two() -> Story {
    story().op(ordered(1, 7), posted(&[1])).op(ordered(2, 7), posted(&[2]))
}

#[test]
fn kept() {
    keeps(
        Check::KeyOrder,
        vec![
            ("SQS: the next after the ack", two().get(3, 1, 1, 1).ack(3, 1, 1).get(3, 2, 2, 1)),
            ("the first is given twice before", {
                two().get(3, 1, 1, 1).wait(100).get(3, 1, 2, 2).ack(3, 1, 2).get(3, 2, 3, 1)
            }),
            ("an ack of unknown outcome may have let it go", {
                let story = two().get(3, 1, 1, 1);
                story.op(crate::event::Op::Ack(held(3, 1, 1)), Answer::Unknown).get(3, 2, 2, 1)
            }),
        ],
    );
    let other = story().op(ordered(1, 7), posted(&[1])).op(ordered(2, 8), posted(&[2]));
    let report = crate::judge(&other.get(3, 2, 1, 1).get(3, 1, 2, 1).history);
    assert!(report.broken.is_empty(), "another key does not wait: {report}");
}

/// The log has two of a key, and a reserve that removes what it gives, of a client that gave up.
fn taken(count: u32) -> Story {
    let queue = crate::synthetic::name_of(3);
    let timeout = Some(Millis(2_000));
    let take = Command::ReserveMessages { queue, count, timeout, delete: true };
    let story = logged().applies(&ordered(1, 7)).applies(&ordered(2, 7));
    story.op(reserve_long(3, count), Answer::Unknown).commands(take)
}

#[test]
fn a_reserve_that_deletes_gives_several_of_a_key() {
    let history = taken(2).history;
    let report = crate::judge(&history);
    assert!(report.broken.is_empty(), "{report}");
    let last = history.applied.last().map(|last| &last.answer);
    assert!(matches!(last, Some(Ok(Outcome::Reserved { messages })) if messages.len() == 2));
}

fn one(sequence: u64, generation: u64) -> ReservedMessage {
    let (id, reservation) = (message(sequence), reservation(generation));
    ReservedMessage { id, body: None, reserved_count: 1, reservation, metadata: Default::default() }
}

#[test]
fn broken() {
    breaks(
        Check::KeyOrder,
        vec![
            (
                "given while the first is held",
                two().get(3, 1, 1, 1).get(3, 2, 2, 1).wait(100).get(3, 1, 3, 2),
            ),
            ("given before the first", two().get(3, 2, 1, 1).get(3, 1, 2, 1)),
            ("the third passes a first that comes back", {
                let story = two().op(ordered(3, 7), posted(&[3])).get(3, 1, 1, 1).get(3, 3, 2, 1);
                story.wait(100).get(3, 1, 3, 2)
            }),
            ("over the log: two of a key in one reply", {
                let told = Outcome::Reserved { messages: vec![one(1, 1), one(2, 2)] };
                let story = logged().applies(&ordered(1, 7)).applies(&ordered(2, 7));
                story.applies(&reserve_long(3, 2)).told(Ok(told))
            }),
            ("over the log: the second is removed before the first", {
                taken(1).told(Ok(Outcome::Reserved { messages: vec![one(2, 1)] }))
            }),
        ],
    );
}
