//! Checks the history of the ordering workload, without the oracle's model.
//!
//! A message counts as removed only where the log says so: to its client, an SQS delete with a
//! superseded handle succeeds too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_history::event::Uid;
use bessemer_model::limits::DEDUPLICATION_WINDOW;
use bessemer_model::{MessageId, Millis, MoveStatus, QueueName, ReservationId};

use super::history::{Event, History, Stored, Wait};
use crate::proofs::Proofs;

/// In a healthy cluster, a wait ends within this after a message is ready. It covers a reservation
/// that a killed node left behind, and is well below the length of a wait.
pub const WOKEN_WITHIN: Duration = Duration::from_secs(10);

struct Message {
    stored: Stored,
    /// Its newest reservation, and until when that certainly lasts.
    held: Option<(ReservationId, Millis)>,
    /// That reservation may have been undone, or may still be live.
    is_doubtful: bool,
    /// The heads of other groups that were ready at its last delivery, with their reservations then.
    ahead: Vec<(MessageId, Option<ReservationId>)>,
}

impl Message {
    fn new(stored: Stored) -> Message {
        Message { stored, held: None, is_doubtful: false, ahead: Vec::new() }
    }

    fn reservation(&self) -> Option<ReservationId> {
        self.held.map(|(reservation, _)| reservation)
    }
}

#[derive(Default)]
struct Replay {
    /// Ids ascend in post order.
    messages: BTreeMap<MessageId, Message>,
    uids: BTreeMap<MessageId, Option<Uid>>,
    /// The last message that was stored for each uid, and when.
    stored_as: BTreeMap<Option<Uid>, (MessageId, Millis)>,
    paused_until: BTreeMap<QueueName, Millis>,
    proofs: Proofs,
    violations: Vec<String>,
}

/// What was examined, and the violations. The queues must be empty at the end of the history.
pub fn check(history: &History) -> (Proofs, Vec<String>) {
    let mut replay = Replay::default();
    history.log.iter().for_each(|(now, event)| replay.apply(*now, event));
    let lost: Vec<_> = replay.messages.keys().collect();
    if !lost.is_empty() {
        replay.violations.push(format!("{lost:?} are lost: gone, but never deleted"));
    }
    for (uid, id) in &history.seen {
        let is_stored = uid.is_some() && replay.uids.get(id) == Some(uid);
        replay.expect("messages traced to the log", is_stored, || {
            format!("a client saw {uid:?} as {id}, which was not stored")
        });
    }
    for task in &history.moves {
        let is_whole = task.status == MoveStatus::Completed && task.moved == task.total;
        replay.expect("move tasks completed", is_whole, || format!("{task:?} did not move all"));
    }
    for wait in &history.waits {
        let Wait { began_at, ready_at, ended_at } = *wait;
        let due = history.recovered_at.map(|at| at.max(began_at).max(ready_at));
        if let Some(due) = due.filter(|_| history.recovered_at <= Some(ended_at)) {
            let is_woken = ended_at <= due + WOKEN_WITHIN;
            replay.expect("waits on several queues woken", is_woken, || {
                format!("{wait:?} was not woken")
            });
        }
    }
    if replay.uids.is_empty() {
        replay.violations.push("the workload had nothing to check".into());
    }
    (replay.proofs, replay.violations)
}

impl Replay {
    fn expect(&mut self, proof: &'static str, holds: bool, violation: impl FnOnce() -> String) {
        *self.proofs.entry(proof).or_default() += 1;
        self.violations.extend((!holds).then(violation));
    }

    fn is_paused(&self, queue: &QueueName, now: Millis) -> bool {
        self.paused_until.get(queue).is_some_and(|until| now < *until)
    }

    fn apply(&mut self, now: Millis, event: &Event) {
        match event {
            Event::Stored(stored) => {
                let earlier = self.stored_as.insert(stored.uid, (stored.id, now));
                if earlier.is_some_and(|(_, at)| now < at.after(DEDUPLICATION_WINDOW)) {
                    self.violations.push(format!("{:?} was stored twice", stored.uid));
                }
                self.uids.insert(stored.id, stored.uid);
                self.messages.insert(stored.id, Message::new(stored.clone()));
            }
            Event::Duplicate { uid, first } => {
                let is_first = self.stored_as.get(uid).is_some_and(|(id, _)| id == first);
                self.expect("duplicates dropped", is_first, || {
                    format!("{uid:?} was dropped as a duplicate of the other message {first}")
                });
            }
            Event::Delivered { messages, until, among } => {
                for (place, (id, reservation)) in messages.iter().enumerate() {
                    self.check_delivery(now, (*id, *reservation), &messages[..place], among);
                    self.check_starvation(now, *id, *reservation);
                    if let Some(message) = self.messages.get_mut(id) {
                        message.held = Some((*reservation, *until));
                    }
                }
            }
            Event::Deadline { id, reservation, until } => {
                let held = self.messages.get_mut(id).and_then(|message| message.held.as_mut());
                if let Some(held) = held.filter(|held| held.0 == *reservation) {
                    held.1 = *until;
                }
            }
            Event::Undone { id, reservation } => {
                let message = self.messages.get_mut(id);
                if let Some(message) = message.filter(|it| it.reservation() == Some(*reservation)) {
                    (message.held, message.is_doubtful) = (Some((*reservation, now)), true);
                }
            }
            Event::Removed { id, by } => match self.messages.remove(id) {
                None => self.violations.push(format!("{id} was deleted twice")),
                Some(Message { held: Some((holder, until)), .. })
                    if now < until && by.is_some_and(|by| by != holder) =>
                {
                    self.violations.push(format!("{id} was deleted with a superseded handle"));
                }
                Some(_) => {}
            },
            Event::Paused { queue, until } => {
                self.paused_until.insert(queue.clone(), *until);
            }
        }
    }

    /// Between two deliveries of a message of a FIFO group, every other group that was ready at the
    /// first has a delivery. The workload's groups have one queue and one priority.
    fn check_starvation(&mut self, now: Millis, id: MessageId, reservation: ReservationId) {
        let is_new =
            |it: &&Message| it.stored.group.is_some() && it.reservation() != Some(reservation);
        let Some(message) = self.messages.get(&id).filter(is_new) else { return };
        let starved = message.ahead.iter().find_map(|(other, then)| {
            (self.messages.get(other)?.reservation() == *then).then_some(*other)
        });
        let mut groups = BTreeSet::from([None, message.stored.group.as_deref()]);
        let heads = self.messages.values().filter(|it| groups.insert(it.stored.group.as_deref()));
        let ready =
            heads.filter(|it| !it.is_doubtful && it.held.is_none_or(|(_, until)| until <= now));
        let ahead = ready.map(|it| (it.stored.id, it.reservation())).collect();
        if !message.is_doubtful && !message.ahead.is_empty() {
            self.expect("FIFO groups took turns", starved.is_none(), || {
                format!("{id} was delivered twice while the group of {starved:?} starved")
            });
        }
        if let Some(message) = self.messages.get_mut(&id) {
            (message.is_doubtful, message.ahead) = (false, ahead);
        }
    }

    /// `before` are the earlier messages of the same response.
    fn check_delivery(
        &mut self,
        now: Millis,
        (id, reservation): (MessageId, ReservationId),
        before: &[(MessageId, ReservationId)],
        among: &[QueueName],
    ) {
        let Some(Message { stored, held, .. }) = self.messages.get(&id) else {
            return self.violations.push(format!("{id} was delivered, but is not there"));
        };
        let (stored, held) = (stored.clone(), *held);
        if self.is_paused(&stored.queue, now) {
            self.violations.push(format!("{id} was delivered from a paused queue"));
        }
        match held {
            Some((holder, _)) if holder == reservation => {
                *self.proofs.entry("receive attempts repeated").or_default() += 1;
            }
            Some((_, until)) => self.expect("redeliveries after a holder", until <= now, || {
                format!("{id} has two holders at {now}")
            }),
            None => {}
        }
        if stored.group.is_some() {
            let in_group = |(_, it): &(&MessageId, &Message)| it.stored.group == stored.group;
            let older = self.messages.range(..id).filter(in_group).map(|(id, _)| *id);
            let older: Vec<MessageId> = older.collect();
            let passed = older.iter().find(|older| before.iter().all(|(id, _)| id != *older));
            let proof = if older.is_empty() { "FIFO heads in order" } else { "FIFO runs in order" };
            self.expect(proof, passed.is_none(), || {
                format!("{id} overtook {passed:?} of its group")
            });
        }
        // Once a message was delivered it may be buried, delayed, or have another priority.
        if held.is_none() && !among.is_empty() {
            let waiting =
                self.messages.values().filter(|it| it.held.is_none()).map(|it| &it.stored);
            let waiting = waiting.filter(|other| other.id != id && !other.is_delayed);
            let waiting =
                waiting.filter(|it| among.contains(&it.queue) && !self.is_paused(&it.queue, now));
            if let Some(best) = waiting.map(|other| (other.priority, other.id)).min() {
                self.expect("priorities in order", (stored.priority, id) < best, || {
                    format!("{id} with priority {} overtook {best:?}", stored.priority)
                });
            }
        }
    }
}
