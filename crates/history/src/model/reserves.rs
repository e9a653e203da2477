//! The oracle's reserves: by priority, in runs of a FIFO group, over several queues, and by id.

use std::collections::BTreeSet;

use bessemer_model::limits::{DEDUPLICATION_WINDOW, RESERVE_BYTES_MAX};
use bessemer_model::{
    Held, MessageId, MessagePlace, Metadata, Millis, Outcome, Position, QueueName, Rejection,
    ReservationId, ReservedMessage, ReservedOne,
};

use super::commands::reservation_of;
use super::queue::Attempt;
use super::{Counters, ENDLESS, Hold, Message, Project, Queue, Told};

impl Counters {
    /// Position of the next message that a reserve may still give. Those that were reserved often
    /// enough move away on the way to it.
    pub(super) fn next(&mut self, of: &mut Project, name: &QueueName) -> Option<u64> {
        loop {
            let queue = of.queues.get(name)?;
            let (position, message) = queue.deliverable(self.now)?;
            if queue.moves_to(message).is_none() {
                return self.draw(message).then_some(position);
            }
            self.dead_letter(of, name, position)?;
        }
    }

    /// Whether the request may still give this message. If so, it is counted.
    fn draw(&mut self, message: &Message) -> bool {
        let bytes_left = self.bytes_left.checked_sub(message.bytes());
        let left = self.messages_left.checked_sub(1).zip(bytes_left);
        (self.messages_left, self.bytes_left) =
            left.unwrap_or((self.messages_left, self.bytes_left));
        left.is_some()
    }

    /// `None` if the request has moved as many as it may.
    pub(super) fn dead_letter(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        position: u64,
    ) -> Option<()> {
        self.moves_left = self.moves_left.checked_sub(1)?;
        let queue = of.queue_mut(name).ok()?;
        let target = queue.settings.dead_letter.clone()?.queue;
        let message = Message { origin: Some(name.clone()), held: None, ..queue.remove(position)? };
        let target = self.open(of, target);
        self.arrive(target, message);
        Some(())
    }

    /// Adds a message from another queue at the tail, with a new life.
    pub(super) fn arrive(&mut self, target: &mut Queue, mut message: Message) {
        (message.delayed, message.buried, message.latest) = (None, None, None);
        (message.is_returned, message.turn, message.failing_since) = (false, None, None);
        message.expires_at = self.end_of_life(&message, target.settings.message_life());
        self.sequence += 1;
        target.add(self.sequence, message);
    }

    /// Reserves the message at `position` for `timeout`. `told` supplies the MAC.
    pub(super) fn hold(
        &mut self,
        queue: &mut Queue,
        position: u64,
        timeout: Millis,
        told: Option<ReservationId>,
    ) -> ReservedMessage {
        self.skip_to_reservation(told);
        self.generation += 1;
        let reservation = ReservationId::new(self.generation, 0, told.map_or(0, |id| id.mac()));
        let hold = Hold { until: self.now.after(timeout), ids: vec![reservation], touch: 0 };
        queue.change(position, |message| {
            message.reserved_count += 1;
            message.is_returned = false;
            (message.held, message.received_at) = (Some(hold), None);
        });
        reserved(&queue.messages[&position], reservation)
    }

    /// Reserves one message, or a batch of up to `size`. `told` is the first reservation.
    pub(super) fn hold_for_task(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        size: Option<u32>,
        mut told: Option<ReservationId>,
    ) -> Vec<Held> {
        let shared = (self.messages_left, self.bytes_left);
        if let Some(size) = size {
            (self.messages_left, self.bytes_left) = (size, RESERVE_BYTES_MAX);
        }
        let mut held = Vec::new();
        for index in 0..size.unwrap_or(1) {
            let Some(position) = self.next(of, name) else { break };
            let queue = of.queue_mut(name).expect("it has a message");
            let is_alone = queue.messages[&position].is_returned;
            if !is_alone || index == 0 {
                let one = self.hold(queue, position, ENDLESS, told.take());
                held.push(Held { message: one.id, reservation: one.reservation });
            }
            if is_alone {
                break;
            }
        }
        if size.is_some() {
            (self.messages_left, self.bytes_left) = shared;
        }
        held
    }

    pub(super) fn receive(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        (count, timeout, attempt): (usize, Option<Millis>, Option<&str>),
        told: Option<&Outcome>,
    ) -> Told {
        let queue = of.queue_mut(name)?;
        let (is_fifo, default) = (queue.settings.options.fifo, queue.settings.message_timeout);
        let timeout_of = |message: &Message| timeout.or(message.time_to_run).unwrap_or(default);
        let attempt = attempt.filter(|_| is_fifo);
        let mut taken: Vec<(u64, ReservedMessage)> = Vec::new();
        let repeated = attempt.and_then(|id| queue.repeatable(id, self.now)).cloned();
        for (position, reservation, _) in repeated.iter().flat_map(|it| &it.held).copied() {
            let until = self.now.after(timeout_of(&queue.messages[&position]));
            queue.change(position, |message| {
                message.move_deadline(until);
                // Either response may have arrived, so it cannot be undone.
                message.held.iter_mut().for_each(|hold| hold.touch = hold.touch.max(1));
            });
            taken.push((position, reserved(&queue.messages[&position], reservation)));
        }
        while repeated.is_none() && taken.len() < count {
            let last = taken.last().map(|(position, _)| *position).filter(|_| is_fifo);
            let follower = last.and_then(|last| of.queues[name].follower(last));
            let follower = follower.filter(|(_, message)| self.draw(message)).map(|(at, _)| at);
            let Some(position) = follower.or_else(|| self.next(of, name)) else { break };
            let queue = of.queue_mut(name)?;
            let timeout = timeout_of(&queue.messages[&position]);
            let told = reservation_of(told, taken.len());
            taken.push((position, self.hold(queue, position, timeout, told)));
            queue.change(position, |message| message.received_at = Some(self.now));
        }
        let queue = of.queue_mut(name)?;
        let held = taken.iter().map(|(at, one)| {
            let until = queue.messages[at].held.as_ref()?.until;
            (until > self.now).then_some((*at, one.reservation, until))
        });
        let held: Option<Vec<_>> = held.collect();
        if let (Some(id), Some(held)) = (attempt, held.filter(|held| !held.is_empty())) {
            let until = repeated.map_or(self.now.after(DEDUPLICATION_WINDOW), |it| it.until);
            queue.attempts.insert(id.into(), Attempt { until, held });
        }
        let positions: Vec<u64> = taken.iter().map(|(at, _)| *at).collect();
        let messages = taken.into_iter().map(|(at, mut one)| {
            let key = queue.messages[&at].key.clone();
            one.metadata.place = key.map(|ordering_key| {
                Box::new(MessagePlace { ordering_key, position: Position(at) })
            });
            one
        });
        let messages = messages.collect();
        // With a timeout of 0 they return in the order of the response.
        for at in positions {
            if queue.messages[&at].held.as_ref().is_some_and(|hold| hold.until <= self.now) {
                queue.change(at, Message::end_hold);
            }
        }
        Ok(Outcome::Reserved { messages })
    }

    /// A dead letter that moves into another of the queues competes only once its source has nothing
    /// better than the others had before.
    pub(super) fn reserve_any(
        &mut self,
        of: &mut Project,
        names: &[QueueName],
        told: Option<&Outcome>,
    ) -> Told {
        let now = self.now;
        let head = |of: &Project, name: &QueueName| {
            let (position, message) = of.queues.get(name)?.deliverable(now)?;
            Some((message.priority, position))
        };
        while self.moves_left > 0 {
            let heads = names.iter().filter_map(|name| Some((head(of, name)?, name)));
            let mut heads = heads.collect::<BTreeSet<_>>().into_iter();
            let Some((_, name)) = heads.next() else { break };
            let rival = heads.next().map(|(rank, _)| rank);
            while let Some((_, position)) =
                head(of, name).filter(|it| rival.is_none_or(|to| *it < to))
            {
                let queue = &of.queues[name];
                if queue.moves_to(&queue.messages[&position]).is_none() {
                    return self.reserve_one(of, name, position, told);
                }
                if self.dead_letter(of, name, position).is_none() {
                    break;
                }
            }
        }
        Ok(Outcome::Reserved { messages: Vec::new() })
    }

    pub(super) fn reserve_by_id(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        id: MessageId,
        told: Option<&Outcome>,
    ) -> Told {
        let queue = of.queue_mut(name)?;
        let (position, message) = queue.find(id)?;
        if message.held.is_some() || !queue.is_head(position) {
            return Err(Rejection::MessageUnavailable { message: id });
        }
        // In this order, it is never ready in between.
        let reserved = self.reserve_one(of, name, position, told);
        self.wake(of.queue_mut(name)?, position);
        reserved
    }

    fn reserve_one(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        position: u64,
        told: Option<&Outcome>,
    ) -> Told {
        let queue = of.queue_mut(name)?;
        let time_to_run = queue.time_to_run(position);
        let message = self.hold(queue, position, time_to_run, reservation_of(told, 0));
        Ok(Outcome::ReservedOne(Box::new(ReservedOne {
            queue: name.clone(),
            time_to_run,
            message,
        })))
    }
}

fn reserved(message: &Message, reservation: ReservationId) -> ReservedMessage {
    ReservedMessage {
        id: message.id,
        body: Some(message.body.to_vec()),
        reserved_count: message.reserved_count,
        reservation,
        metadata: Metadata {
            extras: message.extras.clone(),
            priority: message.priority,
            time_to_run: message.time_to_run,
            labels: message.labels.clone(),
            ..Metadata::default()
        },
    }
}
