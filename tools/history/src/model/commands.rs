//! What each command on a queue does to the oracle's lists, and what it comes to.
//!
//! Not here: retries, projects, time (`model.rs`).

use std::collections::BTreeSet;
use std::rc::Rc;

use bessemer_model::limits::{EXPIRY_BUCKET, MAX_RESERVATIONS_DEFAULT};
use bessemer_model::rejection::Quotum;
use bessemer_model::{
    Command, DeadLetter, DeadLetterPatch, Handle, MessageId, Metadata, Millis, Outcome, QueueName,
    QueueSettings, QueueWorker, Rejection, ReservationId, ReservedMessage, WorkerPatch,
};

use super::{
    Counters, DEAD_LETTER_MOVES_MAX, ENDLESS, Hold, Message, Project, Queue, RESERVE_BYTES_MAX,
    RESERVE_COUNT_MAX, Told, within,
};

impl Counters {
    /// A command on one queue, or several as one transaction.
    pub(super) fn request(
        &mut self,
        of: &mut Project,
        command: &Command,
        told: Option<&Outcome>,
    ) -> Told {
        self.messages_left = RESERVE_COUNT_MAX;
        (self.bytes_left, self.moves_left) = (RESERVE_BYTES_MAX, DEAD_LETTER_MOVES_MAX);
        let Command::Transaction { commands } = command else { return self.one(of, command, told) };
        if commands.iter().any(|one| queue_of(one).is_none()) {
            return Err(Rejection::TransactionMember);
        }
        // Where it was told to be done, a refusal ends the replay: nothing needs to be taken back.
        let (told, before) = match told {
            Some(Outcome::Transacted { outcomes }) => (outcomes.as_slice(), None),
            Some(_) | None => (&[][..], Some((*self, of.queues.clone()))),
        };
        let each = commands.iter().enumerate();
        let all = each.map(|(at, one)| self.one(of, one, told.get(at))).collect();
        if let (Err(_), Some(before)) = (&all, before) {
            (*self, of.queues) = before;
        }
        all.map(|outcomes| Outcome::Transacted { outcomes })
    }

    fn one(&mut self, of: &mut Project, one: &Command, told: Option<&Outcome>) -> Told {
        let Some(name) = queue_of(one) else { return Err(Rejection::TransactionMember) };
        let (quota, now, known) = (of.quota, self.now, of.queues.contains_key(name));
        match one {
            Command::PutQueue { patch, .. } if patch.must_exist && !known => {
                return Err(Rejection::QueueMissing { queue: name.clone() });
            }
            Command::PutQueue { patch, .. } => {
                let old = of.queues.get(name).map(|queue| queue.settings.clone());
                let old = old.unwrap_or_default();
                let settings = QueueSettings {
                    message_timeout: patch.message_timeout.unwrap_or(old.message_timeout),
                    message_expiration: patch.message_expiration.unwrap_or(old.message_expiration),
                    dead_letter: dead_letter(name, old.dead_letter, patch.dead_letter.as_ref())?,
                    worker: worker(of, old.worker, patch.worker.as_ref())?,
                    push: None,
                    alerts: Vec::new(),
                };
                let target = match &patch.dead_letter {
                    Some(DeadLetterPatch::Set { queue: Some(target), .. }) => target,
                    Some(_) | None => name,
                };
                let makes = u64::from(!known || !of.queues.contains_key(target));
                within(Quotum::Queues, of.queues.len() as u64, makes, quota.queues_max)?;
                let queue = of.queues.entry(name.clone()).or_default();
                Rc::make_mut(queue).settings = settings.clone();
                return Ok(Outcome::QueuePut { settings, created: !known });
            }
            Command::PostMessages { messages, .. } => {
                messages.iter().try_for_each(|new| new.extras.check())?;
                let bytes = messages.iter().map(|new| (new.body.len() + new.extras.bytes()) as u64);
                let bytes = bytes.sum();
                let (usage, count) = (of.usage(), messages.len() as u64);
                within(Quotum::Queues, usage.queues, u64::from(!known), quota.queues_max)?;
                within(Quotum::Messages, usage.messages, count, quota.messages_max)?;
                within(Quotum::Bytes, usage.bytes, bytes, quota.bytes_max)?;
                let queue = Rc::make_mut(of.queues.entry(name.clone()).or_default());
                if let Some(Outcome::Posted { ids }) = told {
                    self.skip_to_message(ids.first().copied());
                }
                let ids = messages.iter().map(|new| {
                    self.sequence += 1;
                    let id = MessageId::new(self.group, self.sequence);
                    let life = new.expiration.unwrap_or(queue.settings.message_expiration);
                    let message = Message {
                        id,
                        body: new.body.as_slice().into(),
                        extras: new.extras.clone(),
                        key: new.ordering_key.clone(),
                        reserved_count: 0,
                        expires_at: self.end_of(life),
                        delayed: (new.delay > Millis::ZERO).then(|| now.after(new.delay)),
                        held: None,
                    };
                    queue.add(self.sequence, message);
                    id
                });
                return Ok(Outcome::Posted { ids: ids.collect() });
            }
            _ => {} // Asked of a queue that is there.
        }
        let Some(queue) = of.queues.get_mut(name) else {
            return Err(Rejection::QueueMissing { queue: name.clone() });
        };
        match one {
            Command::ReserveMessages { timeout, delete, count, .. } => {
                let until = now.after(timeout.unwrap_or(queue.settings.message_timeout));
                if let Some(Outcome::Reserved { messages }) = told {
                    self.skip_to_reservation(messages.first().map(|first| first.reservation));
                }
                let mut messages = Vec::new();
                while messages.len() < *count as usize
                    && let Some(position) = self.next(of, name)
                    && let Some(queue) = of.queues.get_mut(name).map(Rc::make_mut)
                {
                    self.generation += 1;
                    let mac = mac_of(told, messages.len());
                    let reservation = ReservationId::new(self.generation, 0, mac);
                    queue.change(position, |message| {
                        message.reserved_count += 1;
                        message.held = Some(Hold { until, ids: vec![reservation] });
                        messages.push(ReservedMessage {
                            id: message.id,
                            body: Some(message.body.to_vec()),
                            reserved_count: message.reserved_count,
                            reservation,
                            metadata: Metadata {
                                extras: message.extras.clone(),
                                ..Metadata::default()
                            },
                        });
                    });
                    if *delete {
                        queue.remove(position);
                    }
                }
                Ok(Outcome::Reserved { messages })
            }
            Command::AckMessage { handle, .. } => ack(queue, std::slice::from_ref(handle)),
            Command::AckMessages { handles, .. } => ack(queue, handles),
            Command::TouchMessage { message, reservation, timeout, .. } => {
                let (position, hold) = held(queue, *message, *reservation)?;
                let touch = u16::try_from(hold.ids.len()).unwrap_or(u16::MAX);
                let new = ReservationId::new(reservation.generation(), touch, mac_of(told, 0));
                let until = now.after(timeout.unwrap_or(queue.settings.message_timeout));
                Rc::make_mut(queue).change(position, |message| {
                    message.reserved_count += 1;
                    message.held.iter_mut().for_each(|hold| {
                        if hold.until != ENDLESS {
                            hold.until = until;
                        }
                        hold.ids.push(new);
                    });
                });
                Ok(Outcome::Touched { reservation: new })
            }
            Command::ExtendMessage { message, reservation, timeout, .. } => {
                let (position, _) = held(queue, *message, *reservation)?;
                let until = now.after(timeout.unwrap_or(queue.settings.message_timeout));
                Rc::make_mut(queue).change(position, |message| {
                    let with_deadline =
                        message.held.iter_mut().filter(|hold| hold.until != ENDLESS);
                    with_deadline.for_each(|hold| hold.until = until);
                });
                Ok(Outcome::Extended)
            }
            Command::ReleaseMessage { message, reservation, delay, .. } => {
                let (position, _) = held(queue, *message, *reservation)?;
                Rc::make_mut(queue).change(position, |message| {
                    message.held = None;
                    message.delayed = (*delay > Millis::ZERO).then(|| now.after(*delay));
                });
                Rc::make_mut(queue).settle(now);
                Ok(Outcome::Released)
            }
            Command::UndoReserve { held: undone, .. } => {
                for one in undone {
                    // What was touched, or is over, stays as it is.
                    if let Ok((position, hold)) = held(queue, one.message, one.reservation)
                        && hold.ids.len() == 1
                    {
                        Rc::make_mut(queue).change(position, |message| {
                            message.held = None;
                            message.reserved_count -= 1;
                        });
                    }
                }
                Rc::make_mut(queue).settle(now);
                Ok(Outcome::Released)
            }
            Command::ClearQueue { .. } => {
                let (settings, total) = (queue.settings.clone(), queue.total);
                *queue = Rc::new(Queue { settings, total, ..Queue::default() });
                Ok(Outcome::Cleared)
            }
            Command::DeleteQueue { .. } => {
                of.queues.remove(name);
                Ok(Outcome::QueueDeleted)
            }
            _ => Err(Rejection::TransactionMember),
        }
    }

    /// Position of the next message that a reserve may still give. Those that were reserved often
    /// enough move away on the way to it.
    pub(super) fn next(&mut self, of: &mut Project, name: &QueueName) -> Option<u64> {
        loop {
            let queue = Rc::make_mut(of.queues.get_mut(name)?);
            let (position, message) = queue.ready().next()?;
            let Some(target) = queue.moves_to(message).cloned() else {
                let bytes = message.bytes();
                let left =
                    self.messages_left.checked_sub(1).zip(self.bytes_left.checked_sub(bytes));
                (self.messages_left, self.bytes_left) = left?;
                return Some(position);
            };
            self.moves_left = self.moves_left.checked_sub(1)?;
            let mut message = queue.remove(position)?;
            let target = Rc::make_mut(of.queues.entry(target).or_default());
            message.expires_at = self.end_of(target.settings.message_expiration);
            self.sequence += 1;
            target.add(self.sequence, message);
        }
    }

    /// End of a life that begins now.
    pub(super) fn end_of(&self, life: Millis) -> Millis {
        let until = self.now.after(life).0;
        Millis(until.checked_next_multiple_of(EXPIRY_BUCKET.0).unwrap_or(u64::MAX))
    }
}

/// The queue of a command that may be part of a transaction.
pub(super) fn queue_of(command: &Command) -> Option<&QueueName> {
    match command {
        Command::PutQueue { queue, .. }
        | Command::DeleteQueue { queue }
        | Command::PostMessages { queue, .. }
        | Command::ReserveMessages { queue, .. }
        | Command::AckMessage { queue, .. }
        | Command::AckMessages { queue, .. }
        | Command::TouchMessage { queue, .. }
        | Command::ExtendMessage { queue, .. }
        | Command::ReleaseMessage { queue, .. }
        | Command::UndoReserve { queue, .. }
        | Command::ClearQueue { queue } => Some(queue),
        _ => None,
    }
}

/// MAC of the reservation at `place` of what was told.
fn mac_of(told: Option<&Outcome>, place: usize) -> u64 {
    match told {
        Some(Outcome::Reserved { messages }) => {
            messages.get(place).map_or(0, |message| message.reservation.mac())
        }
        Some(Outcome::Touched { reservation }) => reservation.mac(),
        Some(_) | None => 0,
    }
}

/// The message's place and reservation, if `reservation` is one of its ids.
pub(super) fn held(
    queue: &Queue,
    id: MessageId,
    by: ReservationId,
) -> Result<(u64, &Hold), Rejection> {
    let (position, message) = queue.find(id)?;
    let hold = message.held.as_ref().filter(|hold| hold.ids.contains(&by));
    Ok((position, hold.ok_or(Rejection::ReservationStale { message: id })?))
}

/// Removes those of the messages that are there; all of them or none.
fn ack(queue: &mut Rc<Queue>, handles: &[Handle]) -> Told {
    let mut gone = BTreeSet::new();
    for Handle { message: id, reservation } in handles {
        let Ok((position, message)) = queue.find(*id) else { continue };
        match reservation {
            Some(reservation) => drop(held(queue, *id, *reservation)?),
            None if message.held.is_none() => {}
            None => return Err(Rejection::ReservationRequired { message: *id }),
        }
        gone.insert(position);
    }
    if let (Some(first), true) = (handles.first(), gone.is_empty()) {
        return Err(Rejection::MessageMissing { message: first.message });
    }
    gone.iter().for_each(|position| drop(Rc::make_mut(queue).remove(*position)));
    Ok(Outcome::Deleted { count: gone.len() as u32 })
}

/// The worker after `patch`.
fn worker(
    of: &Project,
    before: Option<QueueWorker>,
    patch: Option<&WorkerPatch>,
) -> Result<Option<QueueWorker>, Rejection> {
    match patch {
        None => Ok(before),
        Some(WorkerPatch::Remove) => Ok(None),
        Some(WorkerPatch::Set(worker)) if of.codes.contains_key(&worker.code) => {
            Ok(Some(worker.clone()))
        }
        Some(WorkerPatch::Set(worker)) => {
            Err(Rejection::CodeMissing { code: worker.code.as_str().into() })
        }
    }
}

/// The dead-letter setting of the queue `name`, changed by `patch`.
fn dead_letter(
    name: &QueueName,
    before: Option<DeadLetter>,
    patch: Option<&DeadLetterPatch>,
) -> Result<Option<DeadLetter>, Rejection> {
    let (target, max) = match patch {
        None => return Ok(before),
        Some(DeadLetterPatch::Remove) => return Ok(None),
        Some(DeadLetterPatch::Set { queue, max_reservations }) => (queue, max_reservations),
    };
    let kept = before.as_ref().map_or(MAX_RESERVATIONS_DEFAULT, |set| set.max_reservations);
    let Some(queue) = target.clone().or(before.map(|set| set.queue)) else {
        return Err(Rejection::DeadLetterUnnamed { queue: name.clone() });
    };
    match queue == *name {
        true => Err(Rejection::DeadLetterLoop { queue }),
        false => Ok(Some(DeadLetter { queue, max_reservations: max.unwrap_or(kept) })),
    }
}
