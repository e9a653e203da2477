//! Histories that keep H1, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

/// Takes a reservation of queue 0 back.
fn undo(sequence: u64, generation: u64) -> Command {
    let (message, reservation) = (message(sequence), reservation(generation));
    let held = vec![bessemer_model::Held { message, reservation }];
    Command::UndoReserve { queue: crate::synthetic::name_of(0), held }
}

/// The log gives a message to nobody, or to the client that hears `answer`.
fn given(answer: Answer) -> Story {
    let story = logged().does(post(0, &[1])).applies(&reserve_long(0, 1));
    story.op(reserve_long(0, 1), answer)
}

#[test]
fn kept() {
    let stale = Answer::Refused(Rejection::ReservationStale { message: message(1) });
    let cases = vec![
        ("a stale reservation is refused", logged().op(Op::Ack(held(0, 1, 1)), stale)),
        ("not done, and not in the log", logged().op(post(0, &[1]), Answer::NotDone)),
        (
            "unknown, and in the log",
            logged().applies(&post(0, &[1])).op(post(0, &[1]), Answer::Unknown),
        ),
        ("not done, though an earlier one under its key was", {
            let story = logged().applies(&retried(0, &[1])).op(retried(0, &[1]), Answer::Unknown);
            story.op(retried(0, &[1]), Answer::NotDone)
        }),
        ("a reserve of a client that gave up before the log did it", {
            let story = logged().does(post(0, &[1])).op(reserve_long(0, 1), Answer::Unknown);
            story.wait(500).applies(&reserve_long(0, 1))
        }),
        ("a long poll ends empty, and its last reserve is taken back", {
            let story = logged().does(post(0, &[1])).applies(&reserve_long(0, 1));
            let story = story.op(reserve_long(0, 1), Answer::Reserved(Vec::new()));
            story.commands(undo(1, 1))
        }),
        ("a long poll asks again until there is something", {
            let story = logged().applies(&reserve_long(0, 1)).applies(&reserve_long(0, 1));
            story.does(post(0, &[1])).does(reserve_long(0, 1))
        }),
    ];
    let denied = |story: Story| story.op(post(0, &[9]), Answer::NotDone);
    let cases = cases.into_iter().map(|(name, story)| (name, denied(story)));
    keeps(Check::HonestAnswers, cases.collect());
}

#[test]
fn broken() {
    let mismatch = Answer::Refused(Rejection::RetryKeyMismatch);
    let other = Answer::Refused(Rejection::MessageMissing { message: message(2) });
    breaks(
        Check::HonestAnswers,
        vec![
            ("P10: not done, and the log did it", {
                logged().applies(&post(0, &[1])).op(post(0, &[1]), Answer::NotDone)
            }),
            ("an empty answer hides a message", given(Answer::Reserved(Vec::new()))),
            ("a client that asked later explains nothing", {
                let story = logged().does(post(0, &[1])).applies(&reserve_long(0, 1));
                story.wait(10).op(reserve_long(0, 1), Answer::Unknown)
            }),
            ("one lost answer does not explain two reserves", {
                let story = given(Answer::Unknown).does(post(0, &[2])).wait(10);
                story.applies(&reserve_long(0, 1))
            }),
            ("a refusal that cannot be", story().op(post(0, &[1]), mismatch)),
            ("a refusal of another message", story().op(Op::Ack(held(0, 1, 1)), other)),
            (
                "the answer of another question",
                story().op(Op::Ack(held(0, 1, 1)), Answer::Released),
            ),
            ("one ack removes two", story().op(Op::Ack(held(0, 1, 1)), Answer::Acked(2))),
            ("more than was asked for", {
                let two = Answer::Reserved(vec![got(1, 1, 1), got(2, 2, 1)]);
                story().post(0, 1).post(0, 2).op(reserve(0, 1), two)
            }),
        ],
    );
}
