//! What the clients of the ordering workload saw, and what the log did to its messages.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_history::event::{Applied, Uid};
use bessemer_model::{
    Action, Changed, Command, MessageId, Millis, MoveTask, NewMessage, Outcome, Posted, Priority,
    QueueCommand, QueueName, ReservationId,
};

use super::{project, uid_of};

#[derive(Clone, Debug, Default)]
pub struct History {
    /// In log order, with log times.
    pub log: Vec<(Millis, Event)>,
    /// Posts that a client saw succeed, and messages that a client received.
    pub seen: Vec<(Option<Uid>, MessageId)>,
    pub waits: Vec<Wait>,
    /// Each as it was when it had ended.
    pub moves: Vec<MoveTask>,
    pub recovered_at: Option<Duration>,
}

/// A wait on several queues, in virtual time.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    pub began_at: Duration,
    /// From then on a message was certainly ready.
    pub ready_at: Duration,
    pub ended_at: Duration,
}

#[derive(Clone, Debug)]
pub struct Stored {
    pub id: MessageId,
    pub uid: Option<Uid>,
    pub queue: QueueName,
    pub group: Option<Box<str>>,
    pub priority: Priority,
    pub is_delayed: bool,
}

#[derive(Clone, Debug)]
pub enum Event {
    Stored(Stored),
    /// A post stored nothing, and returned `first`.
    Duplicate {
        uid: Option<Uid>,
        first: MessageId,
    },
    /// `among` has the queues of a reserve by priority, and is otherwise empty.
    Delivered {
        messages: Vec<(MessageId, ReservationId)>,
        until: Millis,
        among: Vec<QueueName>,
    },
    /// The reservation may end at `until`, whatever its deadline was.
    Deadline {
        id: MessageId,
        reservation: ReservationId,
        until: Millis,
    },
    /// The reservation may have been taken back, as if its receive had not happened.
    Undone {
        id: MessageId,
        reservation: ReservationId,
    },
    /// `by` is the receipt handle of an SQS delete.
    Removed {
        id: MessageId,
        by: Option<ReservationId>,
    },
    Paused {
        queue: QueueName,
        until: Millis,
    },
}

/// The events in the log of the workload's Raft group. A request that repeats an idempotency key
/// has none.
pub fn events(log: &[Applied]) -> Vec<(Millis, Event)> {
    let (mut events, mut keys) = (Vec::new(), BTreeSet::new());
    for Applied { log_time: now, request, answer, .. } in log {
        let Ok(outcome) = answer else { continue };
        if request.project == project()
            && request.retry.as_ref().is_none_or(|retry| keys.insert(&retry.key))
        {
            events.extend(of(*now, &request.command, outcome).into_iter().map(|it| (*now, it)));
        }
    }
    events
}

fn of(now: Millis, command: &Command, outcome: &Outcome) -> Vec<Event> {
    let command = match command {
        Command::Queue(command) => command,
        Command::UndoReserve { held, .. } => {
            let undone = held.iter().map(|one| (one.message, one.reservation));
            return undone.map(|(id, reservation)| Event::Undone { id, reservation }).collect();
        }
        _ => return Vec::new(),
    };
    match (command, outcome) {
        (QueueCommand::Post { queue, messages, .. }, Outcome::PostedEach { results }) => {
            messages.iter().zip(results).filter_map(|(new, it)| posted(queue, new, *it)).collect()
        }
        (QueueCommand::Receive { timeout, .. }, Outcome::Reserved { messages }) => {
            let messages = messages.iter().map(|one| (one.id, one.reservation)).collect();
            let until = now.after(timeout.unwrap_or_default());
            vec![Event::Delivered { messages, until, among: Vec::new() }]
        }
        (QueueCommand::ReserveAny { queues }, Outcome::ReservedOne(one)) => {
            let messages = vec![(one.message.id, one.message.reservation)];
            let until = now.after(one.time_to_run);
            vec![Event::Delivered { messages, until, among: queues.clone() }]
        }
        (QueueCommand::Change { changes, .. }, Outcome::Changed { results }) => {
            let done = changes.iter().zip(results).filter(|(_, it)| **it == Changed::Done);
            done.filter_map(|((id, action), _)| changed(now, *id, *action)).collect()
        }
        (QueueCommand::Unblock { message, how: bessemer_model::Unblock::Delete, .. }, _) => {
            vec![Event::Removed { id: *message, by: None }]
        }
        (QueueCommand::Pause { queue, length, .. }, _) => {
            vec![Event::Paused { queue: queue.clone(), until: now.after(*length) }]
        }
        _ => Vec::new(),
    }
}

fn posted(queue: &QueueName, new: &NewMessage, result: Posted) -> Option<Event> {
    let uid = uid_of(&new.body);
    match result {
        Posted::Stored(id) => Some(Event::Stored(Stored {
            id,
            uid,
            queue: queue.clone(),
            group: new.options.group().map(Into::into),
            priority: new.options.priority,
            is_delayed: new.delay > Millis::ZERO,
        })),
        Posted::Duplicate(first) => Some(Event::Duplicate { uid, first }),
        Posted::TooLarge { .. } | Posted::DelayRefused => None,
    }
}

fn changed(now: Millis, id: MessageId, action: Action) -> Option<Event> {
    match action {
        Action::Delete { reservation } => Some(Event::Removed { id, by: Some(reservation) }),
        Action::Remove { .. } => Some(Event::Removed { id, by: None }),
        Action::SetVisibility { reservation, timeout } => {
            Some(Event::Deadline { id, reservation, until: now.after(timeout) })
        }
        Action::Release { reservation, .. }
        | Action::Abandon { reservation }
        | Action::Bury { reservation, .. } => Some(Event::Deadline { id, reservation, until: now }),
        Action::Renew { .. } | Action::Kick => None,
    }
}
