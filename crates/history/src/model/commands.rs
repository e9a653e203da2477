//! What each command on a queue does to the oracle's lists, and what it comes to.
//!
//! Not here: retries, projects, time (`model.rs`); the commands of `QueueCommand` (`changes.rs`).

use std::collections::BTreeSet;
use std::rc::Rc;

use bessemer_model::limits::EXPIRY_BUCKET;
use bessemer_model::{
    Command, Handle, MessageId, Millis, Outcome, QueueName, Rejection, ReservationId,
};

use super::{
    Counters, DEAD_LETTER_MOVES_MAX, Hold, Message, Project, Queue, RESERVE_BYTES_MAX,
    RESERVE_COUNT_MAX, Told,
};

impl Counters {
    /// Resets what one request may give and move.
    pub(super) fn begin_request(&mut self) {
        self.messages_left = RESERVE_COUNT_MAX;
        (self.bytes_left, self.moves_left) = (RESERVE_BYTES_MAX, DEAD_LETTER_MOVES_MAX);
    }

    /// Fails if there is a reason. Of several, it names the one that the log named.
    pub(super) fn refuse(&self, reasons: Vec<Rejection>) -> Result<(), Rejection> {
        let named = reasons.iter().find(|reason| Some(reason.code()) == self.told_code);
        named.or(reasons.first()).cloned().map_or(Ok(()), Err)
    }

    /// A command on one queue, or several as one transaction.
    pub(super) fn request(
        &mut self,
        of: &mut Project,
        command: &Command,
        told: Option<&Outcome>,
    ) -> Told {
        self.begin_request();
        let Command::Transaction { commands } = command else { return self.one(of, command, told) };
        if commands.iter().any(|one| queue_of(one).is_none()) {
            return Err(Rejection::TransactionMember);
        }
        // Where it was told to be done, a refusal ends the replay: nothing needs to be taken back.
        let (told, before) = match told {
            Some(Outcome::Transacted { outcomes }) => (outcomes.as_slice(), None),
            Some(_) | None => {
                (&[][..], Some((*self, of.queues.clone(), of.deduplication_ends.clone())))
            }
        };
        let each = commands.iter().enumerate();
        let all = each.map(|(at, one)| self.one(of, one, told.get(at))).collect();
        if let (Err(_), Some(before)) = (&all, before) {
            (*self, of.queues, of.deduplication_ends) = before;
        }
        all.map(|outcomes| Outcome::Transacted { outcomes })
    }

    fn one(&mut self, of: &mut Project, one: &Command, told: Option<&Outcome>) -> Told {
        let Some(name) = queue_of(one) else { return Err(Rejection::TransactionMember) };
        let now = self.now;
        match one {
            Command::PutQueue { patch, .. } => return self.put(of, name, patch),
            Command::PostMessages { messages, .. } => {
                if let Some(Outcome::Posted { ids }) = told {
                    self.skip_to_message(ids.iter().copied());
                }
                let results = self.post(of, name, messages, None)?;
                let ids = results.into_iter().filter_map(|result| result.id());
                return Ok(Outcome::Posted { ids: ids.collect() });
            }
            _ => {} // Asked of a queue that is there.
        }
        let Some(queue) = of.queues.get_mut(name) else {
            return Err(Rejection::QueueMissing { queue: name.clone() });
        };
        match one {
            Command::ReserveMessages { timeout, delete, count, .. } => {
                let mut messages = Vec::new();
                while messages.len() < *count as usize
                    && let Some(position) = self.next(of, name)
                    && let Some(queue) = of.queues.get_mut(name).map(Rc::make_mut)
                {
                    let timeout = timeout.unwrap_or(queue.time_to_run(position));
                    let told = reservation_of(told, messages.len());
                    messages.push(self.hold(queue, position, timeout, told));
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
                let touch = hold.touch.saturating_add(1);
                let mac = reservation_of(told, 0).map_or(0, |id| id.mac());
                let new = ReservationId::new(reservation.generation(), touch, mac);
                let until = now.after(timeout.unwrap_or(queue.time_to_run(position)));
                Rc::make_mut(queue).change(position, |message| {
                    message.reserved_count += 1;
                    message.move_deadline(until);
                    message.held.iter_mut().for_each(|hold| {
                        hold.ids.push(new);
                        hold.touch = touch;
                    });
                });
                Ok(Outcome::Touched { reservation: new })
            }
            Command::ExtendMessage { message, reservation, timeout, .. } => {
                let (position, _) = held(queue, *message, *reservation)?;
                let until = now.after(timeout.unwrap_or(queue.time_to_run(position)));
                Rc::make_mut(queue).change(position, |message| message.move_deadline(until));
                Ok(Outcome::Extended)
            }
            Command::ReleaseMessage { message, reservation, delay, .. } => {
                let (position, _) = held(queue, *message, *reservation)?;
                Rc::make_mut(queue).change(position, |message| {
                    message.end_hold();
                    message.delayed = (*delay > Millis::ZERO).then(|| now.after(*delay));
                });
                Rc::make_mut(queue).settle(now);
                Ok(Outcome::Released)
            }
            Command::UndoReserve { held: undone, .. } => {
                for one in undone {
                    // What was touched, or is over, stays as it is.
                    if let Ok((position, hold)) = held(queue, one.message, one.reservation)
                        && hold.touch == 0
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
                let moves = queue.moves.clone();
                *queue = Rc::new(Queue { settings, total, moves, ..Queue::default() });
                Ok(Outcome::Cleared)
            }
            Command::DeleteQueue { .. } => {
                of.queues.remove(name);
                Ok(Outcome::QueueDeleted)
            }
            _ => Err(Rejection::TransactionMember),
        }
    }

    /// End of a life that begins now.
    pub(super) fn end_of_life(&self, message: &Message, life: Millis) -> Millis {
        let life = if message.never_expires { Millis::NEVER } else { life };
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

/// The reservation at `place` of what was told.
pub(super) fn reservation_of(told: Option<&Outcome>, place: usize) -> Option<ReservationId> {
    match told? {
        Outcome::Reserved { messages } => messages.get(place).map(|message| message.reservation),
        Outcome::ReservedOne(one) => Some(one.message.reservation),
        Outcome::Touched { reservation } => Some(*reservation),
        _ => None,
    }
}

/// The message's place and reservation, if `reservation` is one of its ids.
pub(super) fn held(
    queue: &Queue,
    id: MessageId,
    by: ReservationId,
) -> Result<(u64, &Hold), Rejection> {
    let (position, message) = queue.find(id)?;
    let hold = message.held.as_ref().filter(|hold| hold.accepts(by));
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
        gone.insert((*id, position));
    }
    if let (Some(first), true) = (handles.first(), gone.is_empty()) {
        return Err(Rejection::MessageMissing { message: first.message });
    }
    gone.iter().for_each(|(_, position)| drop(Rc::make_mut(queue).remove(*position)));
    Ok(Outcome::Deleted { count: gone.len() as u32 })
}
