//! H1, honest answers: every answer belongs to its question, "not done" is certain, and what a reserve
//! of the log gave reached somebody, was taken back, or belongs to a client that heard nothing.
//!
//! Source: design 2, P10 ("not done", "done" and "unknown" are told apart).
//! An opportunity is an answer that the log can contradict: a "not done" whose request can be looked up
//! there, or a reserve that is said to have found nothing.
//! No false alarm: refusals that a client of these operations can meet pass. What was not done is
//! looked for in the log only where its name is of this operation alone: an earlier one under the
//! same idempotency key may well have been done.
//! A reserve of the log that nobody heard is explained by a client that asked for as much, for as long,
//! before the log did it, and was not told what came of it: each such client explains one, since a long
//! poll ends with the first reserve that gives something. Until when it may be done nobody knows: a
//! request outlives its client, and even the node that sent it. What an undo takes back is not blamed: a
//! long poll may end empty while its last reserve is under way. A reply of which one message was heard is
//! judged by Q10. Reserves in transactions, under idempotency keys, and for a time that their queue sets,
//! are not judged.

use std::fmt;

use bessemer_model::{
    Command, LogIndex, MessageId, Millis, Outcome, Rejection, ReservationId, ReservedMessage,
};

use crate::applied::{Content, name_of};
use crate::arranged::Arranged;
use crate::event::{Answer, Applied, Op, Operation};
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Dishonest {
    /// An answer, or a refusal, that does not fit.
    Unfit { op: Op, answer: Answer, called_ns: u64 },
    /// "Not done", and it stands in the log.
    Done { op: Op, answer: Answer, called_ns: u64 },
    /// The log reserved the message, and no answer tells of it.
    Hidden { message: MessageId, reservation: ReservationId, index: LogIndex },
}

impl fmt::Display for Dishonest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Dishonest::Unfit { op, answer, called_ns } => {
                write!(f, "{op:?}, asked at {called_ns} ns, was answered {answer:?}")
            }
            Dishonest::Done { op, answer, called_ns } => {
                write!(f, "{op:?}, asked at {called_ns} ns, was {answer:?}, and the log did it")
            }
            Dishonest::Hidden { message, reservation, index } => write!(
                f,
                "message {message} was reserved under {reservation} at {index}, and nobody was told"
            ),
        }
    }
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    let denied =
        |answer: &Answer| answer.is_certainly_nothing() && !matches!(answer, Answer::Refused(_));
    let logged = !arranged.history.applied.is_empty();
    for operation in &arranged.history.operations {
        let Operation { op, answer, called_ns, .. } = operation;
        if !fits(op, answer) {
            let (op, answer) = (op.clone(), answer.clone());
            findings.blame(Dishonest::Unfit { op, answer, called_ns: *called_ns });
        }
        let empty = matches!(answer, Answer::Reserved(gots) if gots.is_empty());
        findings.looked(Check::HonestAnswers, u64::from(logged && empty));
        let own = |name: &Content| arranged.own_names.binary_search(name).is_ok();
        let Some(name) = name_of(op).filter(|name| denied(answer) && own(name)) else { continue };
        findings.looked(Check::HonestAnswers, u64::from(logged));
        let mut done = arranged.applied.find(name);
        if done.any(|place| arranged.history.applied[place].answer.is_ok()) {
            let (op, answer) = (op.clone(), answer.clone());
            findings.blame(Dishonest::Done { op, answer, called_ns: *called_ns });
        }
    }
    // A log of which no clients were recorded was heard by others.
    if !arranged.operations.is_empty() {
        hidden(arranged, findings);
    }
}

/// What a reserve asks for, as far as the log has it: how many messages, for how long.
type Asked = (u32, Millis);

/// Reserves of the log that gave something, and that no client explains: those who asked for the same
/// and heard nothing are given to them one by one, in the order of the log.
fn hidden(arranged: &Arranged<'_>, findings: &mut Findings) {
    let unheard = arranged.operations.iter().filter_map(|each| match (&each.op, &each.answer) {
        (
            Op::Reserve { count, timeout, .. },
            Answer::Unknown | Answer::NotDone | Answer::Nonsense(_),
        ) => Some(((*count, *timeout), each.log_low)),
        _ => None,
    });
    let mut unheard: Vec<(Asked, Millis)> = unheard.collect();
    unheard.sort_unstable();
    let mut unheard = unheard.into_iter().peekable();
    let given = arranged.history.applied.iter();
    let mut given: Vec<(Asked, &Applied, &ReservedMessage)> =
        given.filter_map(|each| untold(arranged, each)).collect();
    given.sort_by_key(|(asked, each, _)| (*asked, each.log_time));
    for (asked, Applied { index, log_time, .. }, first) in given {
        while unheard.next_if(|(other, _)| *other < asked).is_some() {}
        if unheard.next_if(|(other, since)| *other == asked && since <= log_time).is_none() {
            let (message, reservation, index) = (first.id, first.reservation, *index);
            findings.blame(Dishonest::Hidden { message, reservation, index });
        }
    }
}

/// A reserve that gave something of which nobody heard, and which was not taken back; with its first
/// message.
fn untold<'a>(
    arranged: &Arranged<'_>,
    each: &'a Applied,
) -> Option<(Asked, &'a Applied, &'a ReservedMessage)> {
    let (
        Command::ReserveMessages { count, timeout: Some(timeout), .. },
        None,
        Ok(Outcome::Reserved { messages }),
    ) = (&each.request.command, &each.request.retry, &each.answer)
    else {
        return None;
    };
    let settled = |one: &ReservedMessage| {
        let generation = one.reservation.generation();
        let mut deliveries = arranged.deliveries_of(one.id).iter();
        deliveries.any(|delivery| delivery.generation() == generation)
            || arranged.applied.is_undone(one.id, generation)
    };
    let first = messages.first()?;
    (!messages.iter().any(settled)).then_some(((*count, *timeout), each, first))
}

/// Whether the answer is one of this operation.
fn fits(op: &Op, answer: &Answer) -> bool {
    use Answer as A;
    match (op, answer) {
        (_, A::Nonsense(_)) => false,
        (_, A::NotDone | A::Unknown | A::Unauthorized | A::Forbidden) => true,
        (op, A::Refused(rejection)) => refusal_fits(op, rejection),
        (Op::Post { uids, .. }, A::Posted(ids)) => {
            uids.len() == ids.len() && ids.is_sorted_by(|one, next| one < next)
        }
        (Op::Reserve { count, .. }, A::Reserved(gots)) => gots.len() <= *count as usize,
        (Op::Ack(_), A::Acked(1)) | (Op::Touch { .. }, A::Touched(_)) => true,
        (Op::Release { .. }, A::Released) | (Op::Swap { .. }, A::Swapped(_)) => true,
        (Op::Look { .. }, A::Seen(_)) | (Op::Mint { .. }, A::Minted) => true,
        (Op::Revoke { .. }, A::Revoked) => true,
        _ => false,
    }
}

fn refusal_fits(op: &Op, rejection: &Rejection) -> bool {
    use Rejection as R;
    match op {
        Op::Ack(held)
        | Op::Touch { held, .. }
        | Op::Release { held, .. }
        | Op::Swap { held, .. } => match rejection {
            R::ReservationStale { message } | R::MessageMissing { message } => {
                *message == held.message
            }
            R::ReservationRequired { message } => *message == held.message,
            _ => false,
        },
        Op::Look { message, .. } => *rejection == R::MessageMissing { message: *message },
        Op::Mint { .. } => matches!(rejection, R::TokenExists { .. } | R::OverQuota { .. }),
        Op::Revoke { .. } => matches!(rejection, R::TokenMissing { .. }),
        // Its queue is there, its counts and times are in range, its project is not full.
        Op::Post { .. } | Op::Reserve { .. } => false,
    }
}

#[cfg(test)]
#[path = "honest_answers_tests.rs"]
mod tests;
