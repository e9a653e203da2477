//! The oracle's `QueueCommand`: dispatch, and the actions on single messages, kicks and pauses.

use std::collections::BTreeSet;

use bessemer_model::limits::VISIBILITY_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::{
    Action, Changed, Command, KickFrom, MessageId, Millis, Outcome, Pause, QueueCommand, QueueName,
    Rejection, ReservationId, Unblock,
};

use super::{Counters, Hold, Message, Project, Queue, Told, within};

/// Every reservation that a project was given.
pub(super) type Issued = BTreeSet<(MessageId, ReservationId)>;

impl Counters {
    pub(super) fn queue_command(
        &mut self,
        of: &mut Project,
        command: &QueueCommand,
        issued: &Issued,
        told: Option<&Outcome>,
    ) -> Told {
        self.begin_request();
        match command {
            QueueCommand::Post { queue, messages, rules } => {
                if let Some(Outcome::PostedEach { results }) = told {
                    self.skip_to_message(results.iter().filter_map(|result| result.id()));
                }
                Ok(Outcome::PostedEach { results: self.post(of, queue, messages, Some(*rules))? })
            }
            QueueCommand::Receive { queue, count, timeout, attempt } => {
                self.receive(of, queue, (*count as usize, *timeout, attempt.as_deref()), told)
            }
            QueueCommand::ReserveAny { queues } => self.reserve_any(of, queues, told),
            QueueCommand::ReserveById { queue, message } => {
                self.reserve_by_id(of, queue, *message, told)
            }
            QueueCommand::Change { queue, changes } => {
                let queue = of.queue_mut(queue)?;
                let results = changes.iter().map(|(id, action)| {
                    let result = self.change(queue, *id, *action, issued);
                    queue.settle(self.now);
                    result
                });
                Ok(Outcome::Changed { results: results.collect() })
            }
            QueueCommand::Kick { queue, count, from } => {
                Ok(self.kick(of.queue_mut(queue)?, *count as usize, *from))
            }
            QueueCommand::DeleteEmpty { queue } => {
                if !of.queue_mut(queue)?.messages.is_empty() {
                    return Err(bessemer_model::Rejection::QueueNotEmpty { queue: queue.clone() });
                }
                of.queues.remove(queue);
                Ok(Outcome::QueueDeleted)
            }
            QueueCommand::Unblock { queue, message, how } => {
                self.unblock(of, queue, *message, *how)
            }
            QueueCommand::Pause { queue, length, must_exist } => {
                self.pause(of, queue, *length, *must_exist)
            }
        }
    }

    fn change(
        &mut self,
        queue: &mut Queue,
        id: MessageId,
        action: Action,
        issued: &Issued,
    ) -> Changed {
        if let Action::Delete { reservation } | Action::SetVisibility { reservation, .. } = action
            && !issued.contains(&(id, reservation))
        {
            return Changed::Invalid;
        }
        let Ok((position, message)) = queue.find(id) else { return Changed::Missing };
        if let Some(refused) = self.refusal(queue, position, message, action) {
            return refused;
        }
        let (now, time_to_run) = (self.now, queue.time_to_run(position));
        match action {
            Action::Delete { .. } | Action::Remove { .. } => drop(queue.remove(position)),
            Action::SetVisibility { reservation, timeout } => queue.change(position, |message| {
                let until = now.after(timeout);
                if timeout == Millis::ZERO {
                    message.end_hold();
                } else if message.held.is_some() {
                    message.move_deadline(until);
                } else {
                    let touch = reservation.touch().max(1);
                    message.held = message.latest.take().map(|it| Hold { until, touch, ..it });
                }
            }),
            Action::Renew { .. } => {
                queue.change(position, |message| message.move_deadline(now.after(time_to_run)));
            }
            Action::Release { priority, delay, .. } => queue.change(position, |message| {
                message.end_hold();
                message.priority = priority.unwrap_or(message.priority);
                message.delayed = (delay > Millis::ZERO).then(|| now.after(delay));
            }),
            Action::Abandon { .. } => queue.change(position, Message::end_hold),
            Action::Bury { priority, .. } => {
                self.burials += 1;
                queue.change(position, |message| {
                    message.end_hold();
                    message.priority = priority.unwrap_or(message.priority);
                    message.buried = Some(self.burials);
                });
            }
            Action::Kick => self.wake(queue, position),
        }
        Changed::Done
    }

    fn unblock(&mut self, of: &mut Project, name: &QueueName, id: MessageId, how: Unblock) -> Told {
        let queue = of.queue_mut(name)?;
        let (position, message) = queue.find(id)?;
        let (is_held, key) = (message.held.is_some(), message.key.clone());
        let is_free = !is_held && message.buried.is_none() && message.delayed.is_none();
        if how == Unblock::Release && is_free {
            return Err(Rejection::MessageUnavailable { message: id });
        }
        if how == Unblock::DeadLetter && queue.settings.dead_letter.is_none() {
            return Err(Rejection::setting(Unblock::NO_TARGET));
        }
        let run = queue.messages.iter().filter(|(at, other)| {
            **at > position && key.is_some() && other.key == key && other.held.is_some()
        });
        for at in run.map(|(at, _)| *at).collect::<Vec<_>>() {
            queue.change(at, Message::end_hold);
            queue.settle(self.now);
        }
        match how {
            Unblock::Release if is_held => queue.change(position, Message::end_hold),
            Unblock::Release => self.wake(queue, position),
            Unblock::Delete => drop(queue.remove(position)),
            Unblock::DeadLetter => self.dead_letter(of, name, position).expect("it has a target"),
        }
        of.queue_mut(name)?.settle(self.now);
        Ok(Outcome::Done)
    }

    /// Why the action does not apply to the message, if it does not.
    fn refusal(
        &self,
        queue: &Queue,
        position: u64,
        message: &Message,
        action: Action,
    ) -> Option<Changed> {
        let holds = |id| message.held.as_ref().is_some_and(|hold| hold.accepts(id));
        let is_set_aside = message.buried.is_some() || message.delayed.is_some();
        match action {
            Action::Delete { reservation } | Action::SetVisibility { reservation, .. } => {
                let newest = message.held.as_ref().or(message.latest.as_ref());
                if !newest.is_some_and(|hold| hold.ids.contains(&reservation)) {
                    return Some(Changed::Stale);
                }
                let has_ended = message.held.is_none();
                if has_ended && queue.settings.options.fifo {
                    return Some(Changed::Lapsed);
                }
                let Action::SetVisibility { timeout, .. } = action else { return None };
                if has_ended && (is_set_aside || !queue.is_head(position)) {
                    return Some(Changed::WrongState);
                }
                let is_too_long =
                    self.now.after(timeout) > message.received_at?.after(VISIBILITY_MAX);
                (is_too_long && timeout > Millis::ZERO).then_some(Changed::TooLong)
            }
            Action::Remove { reservation } => {
                let is_own = reservation.is_some_and(holds);
                (message.held.is_some() && !is_own).then_some(Changed::Stale)
            }
            Action::Renew { reservation }
            | Action::Release { reservation, .. }
            | Action::Abandon { reservation }
            | Action::Bury { reservation, .. } => (!holds(reservation)).then_some(Changed::Stale),
            Action::Kick => (!is_set_aside).then_some(Changed::WrongState),
        }
    }

    /// Ends a delay or a burial. A buried message then has at least the queue's full life ahead.
    pub(super) fn wake(&self, queue: &mut Queue, position: u64) {
        let life = queue.settings.message_life();
        queue.change(position, |message| {
            message.delayed = None;
            if message.buried.take().is_some() {
                message.failing_since = None;
                message.expires_at = message.expires_at.max(self.end_of_life(message, life));
            }
        });
    }

    fn kick(&self, queue: &mut Queue, count: usize, from: Option<KickFrom>) -> Outcome {
        let has_buried = !queue.kickable(KickFrom::Buried).is_empty();
        let from = from.unwrap_or(if has_buried { KickFrom::Buried } else { KickFrom::Delayed });
        let mut kicked = queue.kickable(from);
        kicked.truncate(count);
        kicked.iter().for_each(|position| self.wake(queue, *position));
        Outcome::Kicked { count: kicked.len() as u32, from }
    }

    fn pause(&self, of: &mut Project, name: &QueueName, length: Millis, must_exist: bool) -> Told {
        if !of.queues.contains_key(name) {
            if must_exist {
                return Err(Rejection::QueueMissing { queue: name.clone() });
            }
            if length == Millis::ZERO {
                return Ok(Outcome::Done);
            }
            within(Quotum::Queues, of.queues.len() as u64, 1, of.quota.queues_max)?;
        }
        let pause = Pause { since: self.now, until: self.now.after(length) };
        let queue = self.open(of, name.clone());
        queue.settings.options.pause = (length > Millis::ZERO).then_some(pause);
        Ok(Outcome::Done)
    }
}

/// Notes the reservations that an outcome gives.
pub(super) fn issue(issued: &mut Issued, command: &Command, outcome: &Outcome) {
    match (command, outcome) {
        (_, Outcome::Reserved { messages }) => {
            issued.extend(messages.iter().map(|one| (one.id, one.reservation)));
        }
        (_, Outcome::ReservedOne(one)) => {
            issued.insert((one.message.id, one.message.reservation));
        }
        (Command::TouchMessage { message, .. }, Outcome::Touched { reservation }) => {
            issued.insert((*message, *reservation));
        }
        (Command::Transaction { commands }, Outcome::Transacted { outcomes }) => {
            commands.iter().zip(outcomes).for_each(|(one, outcome)| issue(issued, one, outcome));
        }
        _ => {}
    }
}
