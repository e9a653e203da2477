//! M1, the oracle: every answer of the log is the one the model gives, in the order of the log.
//!
//! Source: reliability 2, "second oracle" (TigerBeetle: a total order, replayed on an executable
//! model). Before each reserve the same state also judges Q4, Q7, Q8, Q9, K1 and D1 exactly.
//! No false alarm: only where the log was recorded from its first entry. The replay ends at the
//! first difference, since what comes after it follows from another state; and it ends without a
//! verdict where more came due at one moment than one entry settles, if the next difference is then.

use std::fmt;

use bessemer_model::{Command, LogIndex, Outcome, QueueSettings, Request, ReservedMessage};

use crate::checks::{dead_letters, key_order, q4_one_holder, q7_fifo, q8_place, q9_delay};
use crate::event::{Applied, History};
use crate::model::{Model, Told};
use crate::verdict::{Check, Findings};

/// An answer that is not the model's, or an order that is not the log's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Differs {
    pub index: LogIndex,
    pub request: Box<Request>,
    pub expected: Box<Told>,
    pub told: Box<Told>,
}

impl fmt::Display for Differs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Differs { index, request, expected, told } = self;
        write!(f, "index {index}: {request:?} was told {told:?}; the model says {expected:?}")
    }
}

/// Replays the applied requests in order.
pub fn check(history: &History, findings: &mut Findings) {
    let applied = &history.applied;
    let first = applied.first().map(|first| &first.request.command);
    if !matches!(first, Some(Command::InitGroup { .. })) {
        return;
    }
    let mut model = Model::of(history.group);
    let mut before = LogIndex(0);
    for each in applied {
        findings.looked(Check::Oracle, 1);
        let Applied { index, log_time, request, answer, .. } = each;
        let in_order = !model.is_behind(*log_time) && *index >= before;
        if in_order {
            reserve_in_log(&mut model, each, findings);
        }
        let expected = model.apply(*log_time, request, answer);
        let same = match (answer, &expected) {
            (Ok(told), Ok(expected)) => is_same(told, expected),
            (told, expected) => told == expected,
        };
        if same && in_order {
            before = *index;
            continue;
        }
        if !same && model.doubtful {
            findings.unsure(format!(
                "the oracle stopped at index {index}: more was due than one entry settles"
            ));
        } else {
            let (request, told) = (Box::new(request.clone()), Box::new(answer.clone()));
            findings.blame(Differs { index: *index, request, expected: Box::new(expected), told });
        }
        return;
    }
}

/// Judges what a reserve gave by the state before it.
fn reserve_in_log(model: &mut Model, each: &Applied, findings: &mut Findings) {
    let Applied { log_time: now, request, .. } = each;
    // A repeated outcome gives nothing now.
    let (Command::ReserveMessages { queue, delete, .. }, None, Ok(Outcome::Reserved { messages })) =
        (&request.command, &request.retry, &each.answer)
    else {
        return;
    };
    model.settle(*now);
    let project = model.projects.get(&request.project).filter(|_| !model.doubtful);
    let Some(queue) = project.and_then(|project| project.queues.get(queue)) else { return };
    let (mut given, mut gone) = (Vec::new(), Vec::new());
    for one in messages {
        let Ok((position, message)) = queue.find(one.id) else { continue };
        q4_one_holder::in_log(message, one.reservation, *now, findings);
        q9_delay::in_log(message, *now, findings);
        key_order::in_log(queue, position, message, &gone, findings);
        dead_letters::in_log(queue, message, findings);
        given.push((position, message));
        gone.extend(delete.then_some(position));
    }
    // Nothing that was ready, and would not move to the dead, goes before what was given.
    let last = given.iter().max_by_key(|(position, message)| message.rank(*position));
    let Some((last, younger)) = last else { return };
    let mut ready = queue
        .ready()
        .take_while(|(position, message)| message.rank(*position) < younger.rank(*last));
    let passed_over = ready.find(|(position, message)| {
        queue.moves_to(message).is_none() && given.iter().all(|(other, _)| other != position)
    });
    match passed_over {
        Some((_, older)) if older.reserved_count == 0 => {
            q7_fifo::in_log(older, younger.id, findings);
        }
        Some((_, older)) => q8_place::in_log(older, younger.id, findings),
        None => {}
    }
}

/// Whether two outcomes are one. Bodies and metadata are compared where both have them: a node has
/// those of its own clients alone, and a repeated outcome those of messages that still live.
pub fn is_same(told: &Outcome, expected: &Outcome) -> bool {
    match (told, expected) {
        (Outcome::Reserved { messages: told }, Outcome::Reserved { messages: expected }) => {
            told.len() == expected.len()
                && told.iter().zip(expected).all(|(told, expected)| is_same_message(told, expected))
        }
        (Outcome::ReservedOne(told), Outcome::ReservedOne(expected)) => {
            (&told.queue, told.time_to_run) == (&expected.queue, expected.time_to_run)
                && is_same_message(&told.message, &expected.message)
        }
        (Outcome::Transacted { outcomes: told }, Outcome::Transacted { outcomes: expected }) => {
            told.len() == expected.len()
                && told.iter().zip(expected).all(|(told, expected)| is_same(told, expected))
        }
        // A repeated outcome has the push settings of its own time, or none.
        (
            Outcome::QueuePut { settings, created },
            Outcome::QueuePut { settings: expected, created: was },
        ) => {
            let push = expected.push.clone();
            (&QueueSettings { push, ..settings.clone() }, created) == (expected, was)
        }
        (told, expected) => told == expected,
    }
}

fn is_same_message(told: &ReservedMessage, expected: &ReservedMessage) -> bool {
    let (ours, theirs) = (&expected.metadata, &told.metadata);
    (told.id, told.reserved_count, told.reservation)
        == (expected.id, expected.reserved_count, expected.reservation)
        && (told.body.is_none() || told.body == expected.body && theirs.extras == ours.extras)
}

/// Whether the messages of a new outcome have the options and places that the model expects. A
/// repeated outcome has those of its own time.
pub fn has_same_options(told: &Outcome, expected: &Outcome) -> bool {
    let options = |outcome: &Outcome| -> Vec<_> {
        let messages = match outcome {
            Outcome::Reserved { messages } => messages.as_slice(),
            Outcome::ReservedOne(one) => std::slice::from_ref(&one.message),
            _ => &[],
        };
        let metadata = messages.iter().map(|message| message.metadata.clone());
        metadata.map(|it| (it.priority, it.time_to_run, it.labels, it.place)).collect()
    };
    options(told) == options(expected)
}

#[cfg(test)]
#[path = "oracle_tests.rs"]
mod tests;
