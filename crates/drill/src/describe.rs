//! The checks that a drill runs, and their violations, in an operator's words.

use bessemer_history::checks::key_order::KeyOvertaken;
use bessemer_history::checks::q2_no_ghost::Ghost;
use bessemer_history::checks::q3_no_copy::Copied;
use bessemer_history::checks::q6_ack_once::NotFenced;
use bessemer_history::checks::q7_fifo::Overtaken;
use bessemer_history::checks::q8_place::OutOfPlace;
use bessemer_history::checks::t2_end_once::WrongEnd;
use bessemer_history::{Check, Violation};

use crate::timeline::clock;

/// What must happen in a drill for a check to have cases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    Messages,
    Tasks,
    /// A fault makes a task run again.
    Reruns,
}

pub struct About {
    pub check: Check,
    pub subject: Subject,
    pub title: &'static str,
    /// What its cases are.
    pub unit: &'static str,
}

const fn about(check: Check, subject: Subject, title: &'static str, unit: &'static str) -> About {
    About { check, subject, title, unit }
}

pub const CHECKS: [About; 14] = {
    use Subject::{Messages, Reruns, Tasks};
    [
        about(Check::NoLoss, Messages, "No message is lost", "posted messages"),
        about(Check::NoGhost, Messages, "No message is invented or altered", "messages"),
        about(Check::NoCopy, Messages, "No message is doubled", "messages posted twice"),
        about(Check::OneHolder, Messages, "A message has one holder at a time", "redeliveries"),
        about(Check::AckFinal, Messages, "An acked message never returns", "acks"),
        about(Check::AckOnce, Messages, "A second or outdated ack is refused", "such acks"),
        about(Check::Order, Messages, "Messages arrive in the order of their posts", "pairs"),
        about(Check::Place, Messages, "A returned message keeps its position", "comparisons"),
        about(Check::KeyOrder, Messages, "Messages of one ordering key wait in turn", "pairs"),
        about(Check::HonestAnswers, Messages, "Each response fits its request", "requests"),
        about(Check::StartOnce, Tasks, "No attempt of a task starts twice", "attempts"),
        about(Check::EndOnce, Tasks, "No task is lost, and no end changes", "tasks"),
        about(Check::Capacity, Tasks, "The concurrency limit holds", "starts at the limit"),
        about(Check::NoOverlap, Reruns, "Attempts of one task do not overlap", "pairs of attempts"),
    ]
};

/// One sentence. Times are minutes and seconds since the start of the drill.
pub fn describe(violation: &Violation) -> String {
    let at = |ns: &u64| clock(ns / 1_000_000);
    match violation {
        Violation::NoLoss(lost) => format!(
            "Message {} was accepted at {}, and disappeared without an ack.",
            list(&lost.messages),
            at(&lost.posted_ns.unwrap_or(0))
        ),
        Violation::NoGhost(Ghost::TwoBodies { message, .. }) => {
            format!("Message {message} was delivered with the body of another message.")
        }
        Violation::NoGhost(
            Ghost::StrangeBody { message, .. } | Ghost::NeverPosted { message, .. },
        ) => format!("Message {message} has a body that the drill did not post."),
        Violation::NoCopy(Copied::Message { messages, .. }) => {
            format!("One posted message has several ids: {}.", list(messages))
        }
        Violation::AckFinal(it) => format!(
            "Message {} was acked at {}, and delivered again at {}.",
            it.message,
            at(&it.acked_ns),
            at(&it.given_ns)
        ),
        Violation::AckOnce(NotFenced::Twice { message, first_ns, second_ns }) => format!(
            "Two acks of message {message} succeeded, at {} and at {}.",
            at(first_ns),
            at(second_ns)
        ),
        Violation::AckOnce(NotFenced::Stale { message, .. }) => {
            format!(
                "An ack of message {message} succeeded under a reservation that had been replaced."
            )
        }
        Violation::Order(Overtaken::Clients { older, younger, .. })
        | Violation::Place(
            OutOfPlace::Clients { older, younger, .. }
            | OutOfPlace::Reply { first: younger, second: older, .. },
        ) => format!("Message {younger} was delivered before the older message {older}."),
        Violation::KeyOrder(KeyOvertaken::Clients { older, younger, .. }) => format!(
            "Message {younger} was delivered while the older message {older} with the same \
             ordering key was still in the queue."
        ),
        Violation::StartOnce(it) => {
            format!("Attempt {} of task {} was started twice.", it.attempt, it.task)
        }
        Violation::EndOnce(WrongEnd::Vanished { task }) => {
            format!("Task {task} was accepted, and later did not exist.")
        }
        Violation::EndOnce(WrongEnd::Changed { task, answered_ns, called_ns, .. }) => format!(
            "Task {task} had ended at {}, and had another state at {}.",
            at(answered_ns),
            at(called_ns)
        ),
        Violation::EndOnce(WrongEnd::Invented { task }) => {
            format!("Task {task} is complete, but its program did not finish.")
        }
        Violation::Capacity(it) => format!(
            "At {}, {} tasks ran under a limit of {}: {}.",
            at(&it.at_ns),
            it.tasks.len(),
            it.max,
            list(&it.tasks)
        ),
        Violation::NoOverlap(it) => format!(
            "At {}, attempts {} and {} of task {} both ran.",
            at(&it.next_began_ns),
            it.first.0,
            it.next.0,
            it.task
        ),
        other => format!("{other}."),
    }
}

fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
