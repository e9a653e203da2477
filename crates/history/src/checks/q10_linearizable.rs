//! Q10, linearizable: each answer is that of one request of the log, and the order of the log
//! agrees with real time.
//!
//! Source: reliability 2, Q10; Herlihy and Wing 1990 (an order that keeps the order of operations
//! that do not overlap, and in which each answer is right). That answers are right by the log is
//! the oracle's part (M1); together they are linearizability, in n log n, since the log is given.
//! No false alarm: operations find their requests by names that are unique (`applied.rs`); where a
//! name stands in more than one request, as that of a repeated keyed post, the order is not judged.
//! Empty reserves and reads are in no log. A read is judged by the span in which its message lived, and
//! by the reads before it: once one has seen a message gone, none that is asked later sees it again. An
//! empty reserve, which a long poll may answer without the log, is not judged; H1 says what it may hide.
//! Without `History::applied` there is nothing to judge.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt;

use bessemer_model::{Command, LogIndex, MessageId, ProjectId, QueueName, Rejection};

use crate::applied::{Content, asks_for, content_of, is_answer};
use crate::arranged::Arranged;
use crate::event::{Answer, History, Op, Operation};
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotLinear {
    /// An answer that no request of the log had.
    Unmatched { called_ns: u64, op: Op, answer: Answer },
    /// Refused by the client's account, and by the log otherwise.
    Refusal { op: Op, heard: Rejection, index: LogIndex },
    /// Answered before another was asked, and applied after it.
    Order { op: Op, index: LogIndex, before: Op, before_index: LogIndex },
    /// A read that no moment explains: not of its span, or before what an earlier read saw.
    Read { message: MessageId, seen: bool, called_ns: u64 },
}

impl fmt::Display for NotLinear {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotLinear::Unmatched { called_ns, op, answer } => {
                write!(f, "{op:?}, asked at {called_ns} ns, was {answer:?}; not so in the log")
            }
            NotLinear::Refusal { op, heard, index } => {
                write!(f, "{op:?} was refused ({heard}); not so in the log, at {index}")
            }
            NotLinear::Order { op, index, before, before_index } => write!(
                f,
                "{op:?} was applied at {index}, but asked after the answer of {before:?}, which was \
                 applied at {before_index}"
            ),
            NotLinear::Read { message, seen, called_ns } => {
                write!(f, "a read at {called_ns} ns saw message {message}: {seen}, at no time true")
            }
        }
    }
}

/// An operation and the place of its request.
#[derive(Clone, Copy)]
struct Placed<'a> {
    operation: &'a Operation,
    place: usize,
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    if arranged.history.applied.is_empty() {
        return;
    }
    let mut placed = Vec::new();
    for operation in &arranged.operations {
        placed.extend(place_of(arranged, operation, findings));
    }
    in_real_time(arranged.history, &placed, findings);
    reads(arranged, placed, findings);
}

/// Finds the request, and blames an answer that is not its. `None`: nothing to judge, or more
/// than one place.
fn place_of<'a>(
    arranged: &Arranged<'_>,
    operation: &'a Operation,
    findings: &mut Findings,
) -> Option<Placed<'a>> {
    use Answer as A;
    let (op, answer) = (&operation.op, &operation.answer);
    match answer {
        A::Forbidden | A::NotDone | A::Unauthorized | A::Unknown | A::Nonsense(_) => return None,
        A::Posted(_) | A::Reserved(_) | A::Acked(_) | A::Touched(_) | A::Released => {}
        A::Swapped(_) | A::Seen(_) | A::Minted | A::Revoked | A::Refused(_) => {}
    }
    let content = content_of(operation)?;
    let applied = &arranged.history.applied;
    let right = |place: &usize| is_answer(operation, &applied[*place]);
    let mut places = arranged.applied.find(content).filter(right);
    let Some(place) = places.next() else {
        return wrong(arranged, operation, arranged.applied.find(content).next(), findings);
    };
    findings.looked(Check::Linear, 1);
    if !asks_for(&applied[place].request.command, op) {
        let (called_ns, op, answer) = (operation.called_ns, op.clone(), answer.clone());
        findings.blame(NotLinear::Unmatched { called_ns, op, answer });
    }
    places.next().is_none().then_some(Placed { operation, place })
}

/// No request had the answer that was heard.
fn wrong<'a>(
    arranged: &Arranged<'_>,
    operation: &'a Operation,
    other: Option<usize>,
    findings: &mut Findings,
) -> Option<Placed<'a>> {
    let (op, answer) = (operation.op.clone(), operation.answer.clone());
    match (&operation.op, answer, other) {
        // A refusal may come from whoever stands before the log.
        (_, Answer::Refused(_), None) => {}
        (_, Answer::Refused(heard), Some(place)) => {
            findings.looked(Check::Linear, 1);
            let index = arranged.history.applied[place].index;
            findings.blame(NotLinear::Refusal { op, heard, index });
        }
        // Not every run writes the numbers of tokens into their names.
        (Op::Mint { .. } | Op::Revoke { .. }, _, None) => {}
        (_, answer, _) => {
            findings.looked(Check::Linear, 1);
            findings.blame(NotLinear::Unmatched { called_ns: operation.called_ns, op, answer });
        }
    }
    None
}

/// Asked after an answer, applied after it: a sweep by time of call against the latest place of
/// all that were answered before.
fn in_real_time(history: &History, placed: &[Placed<'_>], findings: &mut Findings) {
    let mut asked: Vec<&Placed<'_>> = placed.iter().collect();
    asked.sort_by_key(|each| each.operation.called_ns);
    let mut answered = asked.clone();
    answered.sort_by_key(|each| each.operation.answered_ns);
    let mut answered = answered.into_iter().peekable();
    let mut latest: Option<&Placed<'_>> = None;
    for each in asked {
        let earlier = |one: &&Placed<'_>| one.operation.answered_ns < each.operation.called_ns;
        while let Some(one) = answered.next_if(earlier) {
            if latest.is_none_or(|latest| latest.place < one.place) {
                latest = Some(one);
            }
        }
        let Some(before) = latest else { continue };
        findings.looked(Check::Linear, 1);
        if each.place < before.place {
            findings.blame(NotLinear::Order {
                op: each.operation.op.clone(),
                index: history.applied[each.place].index,
                before: before.operation.op.clone(),
                before_index: history.applied[before.place].index,
            });
        }
    }
}

/// Reads, in order of calls. A moment is how many requests of the log were applied; each read takes the
/// first one at which it is true, and no read that is asked after its answer takes an earlier one.
/// Whatever other order there is leaves later reads no more room.
fn reads(arranged: &Arranged<'_>, mut placed: Vec<Placed<'_>>, findings: &mut Findings) {
    let moving = moving(arranged.history);
    placed.sort_by_key(|each| each.operation.called_ns);
    // The earliest place of all that were asked from then on.
    let mut earliest = Vec::with_capacity(placed.len());
    for each in placed.iter().rev() {
        let last = earliest.last().map_or(usize::MAX, |(_, place)| *place);
        earliest.push((each.operation.called_ns, last.min(each.place)));
    }
    earliest.reverse();
    // What was true by the time of an answer.
    let answered = |each: &Placed<'_>| Reverse((each.operation.answered_ns, each.place + 1));
    let mut known: BinaryHeap<_> = placed.iter().map(answered).collect();
    let mut from = 0;
    let mut looks: Vec<&Operation> = arranged.history.operations.iter().collect();
    looks.retain(|each| matches!((&each.op, &each.answer), (Op::Look { .. }, Answer::Seen(_))));
    looks.sort_by_key(|each| each.called_ns);
    for Operation { op, answer, called_ns, answered_ns, .. } in looks {
        let (Op::Look { message, .. }, Answer::Seen(seen)) = (op, answer) else { continue };
        let Some(life) = life(arranged, &moving, *message) else { continue };
        findings.looked(Check::Linear, 1);
        while known.peek().is_some_and(|Reverse((answered_ns, _))| answered_ns < called_ns)
            && let Some(Reverse((_, moment))) = known.pop()
        {
            from = from.max(moment);
        }
        let after = earliest.partition_point(|(called, _)| called <= answered_ns);
        let until = earliest.get(after).map_or(usize::MAX, |(_, place)| *place);
        match first_moment(life, *seen, from).filter(|moment| *moment <= until) {
            Some(moment) => known.push(Reverse((*answered_ns, moment))),
            None => {
                let (message, seen, called_ns) = (*message, *seen, *called_ns);
                findings.blame(NotLinear::Read { message, seen, called_ns });
            }
        }
    }
}

/// The first moment, not before `from`, at which a message was there, or was not: made by the request
/// at one place, removed by that at the other.
fn first_moment((made, removed): (usize, usize), there: bool, from: usize) -> Option<usize> {
    match there {
        true => Some(from.max(made + 1)).filter(|moment| *moment <= removed),
        false if from <= made => Some(from),
        false => Some(from.max(removed.checked_add(1)?)),
    }
}

/// Places of the request that made the message, and of the one that removed it, if any. `None`
/// when it may go by moving.
fn life(
    arranged: &Arranged<'_>,
    moving: &Moving<'_>,
    message: MessageId,
) -> Option<(usize, usize)> {
    let applied = &arranged.history.applied;
    let done = |place: &usize| applied[*place].answer.is_ok();
    let from = arranged.applied.find(Content::Posted(message)).find(done)?;
    let moving = moving.get(&applied[from].request.project)?.as_ref()?;
    let moves = match &applied[from].request.command {
        Command::PostMessages { queue, .. } => moving.contains(&queue),
        _ => !moving.is_empty(), // A transaction may post to several.
    };
    let named = arranged.acks_of(message).iter().map(|ack| ack.held.reservation);
    let mut ends = named
        .flat_map(|reservation| arranged.applied.find(Content::Ack(message, reservation)))
        .filter(done);
    let to = ends.next().unwrap_or(usize::MAX);
    (!moves).then_some((from, to))
}

/// By project, the queues whose messages may move away; `None` when messages go by ways that leave no
/// trace of each: expired, cleared, removed unnamed, pushed, redriven.
type Moving<'a> = BTreeMap<&'a ProjectId, Option<Vec<&'a QueueName>>>;

fn moving(history: &History) -> Moving<'_> {
    let mut projects = Moving::new();
    for each in &history.applied {
        let project = projects.entry(&each.request.project).or_insert(Some(Vec::new()));
        let Some(moving) = project else { continue };
        let unseen = match &each.request.command {
            Command::PutQueue { queue, patch } => {
                moving.extend(patch.dead_letter.is_some().then_some(queue));
                patch.message_expiration.is_some()
            }
            Command::PostMessages { messages, .. } => {
                messages.iter().any(|message| message.expiration.is_some())
            }
            Command::ReserveMessages { delete, .. } => *delete,
            Command::ClearQueue { .. }
            | Command::DeleteQueue { .. }
            | Command::DeleteProject
            | Command::Routing(_)
            | Command::AckMessages { .. } => true,
            _ => false, // Removes nothing, or what it names.
        };
        if unseen {
            *project = None;
        }
    }
    projects
}

#[cfg(test)]
#[path = "q10_linearizable_tests.rs"]
mod tests;
