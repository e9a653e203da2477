//! Messages: post, reserve (at once or by a long poll), acknowledge, touch, release, look.
//!
//! Not here: deciding. The log decides; only what it cannot know (`wait`) is refused here.

use std::pin::pin;
use std::time::Duration;

use bessemer_engine::read;
use bessemer_model::limits::{
    MESSAGE_TIMEOUT_MAX, MESSAGE_TIMEOUT_MIN, RESERVE_COUNT_MAX, WAIT_MAX,
};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::{
    Command, Handle, MessageId, Millis, NewMessage, Outcome, ProjectId, QueueName, Rejection,
    ReservationId, ScopedAction,
};

use crate::caller::Caller;
use crate::delivery::Delivery;
use crate::failure::ServiceError;
use crate::long_poll::LongPoll;
use crate::race::once_begun;
use crate::routes::hide_signatures;
use crate::service::{Freshness, Service, mismatched, project_missing};

/// A message as it is looked at.
pub use bessemer_engine::read::MessageView;

/// What a reserve asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reserve {
    /// 1..=100.
    pub count: u32,
    /// `None` takes the queue's.
    pub timeout: Option<Millis>,
    /// Remove at once: nothing is left to acknowledge.
    pub delete: bool,
    /// How long to wait for a first message; 0..=`WAIT_MAX`, zero asks once.
    pub wait: Millis,
}

/// What a touch or an extend asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Touch {
    pub message: MessageId,
    pub reservation: ReservationId,
    /// `None` takes the queue's.
    pub timeout: Option<Millis>,
}

/// What a release asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Release {
    pub message: MessageId,
    pub reservation: ReservationId,
    pub delay: Millis,
}

impl Service {
    /// Appends `messages` in order, making the queue if it is missing; gives their ids in order.
    pub async fn post(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        messages: Vec<NewMessage>,
        key: Option<&str>,
    ) -> Result<Vec<MessageId>, ServiceError> {
        let coming = messages.iter().filter(|message| is_startable(message)).count();
        let command = Command::PostMessages { queue: queue.clone(), messages };
        let posting = pin!(self.propose(caller, project, command, key));
        let expect = || self.waiters.expect(project, &queue, coming);
        match once_begun(posting, expect).await? {
            Outcome::Posted { ids } => Ok(ids),
            _ => mismatched("PostMessages"),
        }
    }

    /// Reserves up to `count` messages, oldest first, waiting up to `wait` for the first one.
    ///
    /// Who waits longest is served first. The empty answer comes only after `wait`, only when nothing
    /// was in flight, and only when the log has said so at its end. A keyed request that raced with
    /// another consumer may get it sooner: its one outcome is what every retry of the key gets.
    /// Refuses: `WaitOutOfRange`, `TooManyWaiters`, and what the log rejects.
    pub async fn reserve(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        ask: Reserve,
        key: Option<&str>,
    ) -> Result<Delivery, ServiceError> {
        caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        check_wait(ask.wait)?;
        self.note_poll(caller, project, queue);
        let Reserve { count, timeout, delete, wait } = ask;
        let command = Command::ReserveMessages { queue: queue.clone(), count, timeout, delete };
        if wait == Millis::ZERO {
            return self.reserve_once(caller, project, command, key).await;
        }
        // What the log would reject is rejected before it waits, in the log's words.
        check_count(count)?;
        check_timeout(timeout)?;
        if let Some(key) = key {
            let view = self.view(project, Freshness::Current).await?;
            if read::retry_key_known(view.as_ref(), project, key)? {
                return self.reserve_once(caller, project, command, Some(key)).await;
            }
        }
        self.long_poll(LongPoll { caller, project, queue, command, wait, key }).await
    }

    /// The project's bound of waiters, by this node's own state if that knows the project.
    pub(crate) async fn waiters_max(&self, project: &ProjectId) -> Result<u64, ServiceError> {
        if let Some(known) = self.look(project, |rows| read::project(rows, project))? {
            return Ok(known.quota.waiters_max);
        }
        let view = self.view(project, Freshness::Current).await?;
        let found = read::project(view.as_ref(), project)?;
        found.map(|found| found.quota.waiters_max).ok_or_else(|| project_missing(project))
    }

    /// Acknowledges a reserved message, or deletes a free one.
    pub async fn ack(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        handle: Handle,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        match self.propose(caller, project, Command::AckMessage { queue, handle }, key).await? {
            Outcome::Deleted { .. } => Ok(()),
            _ => mismatched("AckMessage"),
        }
    }

    /// The same for 0..=100 messages, all or none; tells how many were there.
    pub async fn ack_all(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        handles: Vec<Handle>,
        key: Option<&str>,
    ) -> Result<u32, ServiceError> {
        match self.propose(caller, project, Command::AckMessages { queue, handles }, key).await? {
            Outcome::Deleted { count } => Ok(count),
            _ => mismatched("AckMessages"),
        }
    }

    /// Lengthens a reservation; gives the id that is current from now on.
    pub async fn touch(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        ask: Touch,
        key: Option<&str>,
    ) -> Result<ReservationId, ServiceError> {
        let Touch { message, reservation, timeout } = ask;
        let command = Command::TouchMessage { queue, message, reservation, timeout };
        match self.propose(caller, project, command, key).await? {
            Outcome::Touched { reservation } => Ok(reservation),
            _ => mismatched("TouchMessage"),
        }
    }

    /// Moves the deadline of a reservation; its id and the delivery count stay.
    pub async fn extend(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        ask: Touch,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let Touch { message, reservation, timeout } = ask;
        let command = Command::ExtendMessage { queue, message, reservation, timeout };
        match self.propose(caller, project, command, key).await? {
            Outcome::Extended => Ok(()),
            _ => mismatched("ExtendMessage"),
        }
    }

    /// Gives a reserved message back, to its old place, after a delay.
    pub async fn release(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        ask: Release,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let Release { message, reservation, delay } = ask;
        let command = Command::ReleaseMessage { queue, message, reservation, delay };
        match self.propose(caller, project, command, key).await? {
            Outcome::Released => Ok(()),
            _ => mismatched("ReleaseMessage"),
        }
    }

    /// Removes every message of the queue, reserved and delayed ones too.
    pub async fn clear(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        match self.propose(caller, project, Command::ClearQueue { queue }, key).await? {
            Outcome::Cleared => Ok(()),
            _ => mismatched("ClearQueue"),
        }
    }

    /// One message, reserved or delayed ones too. Changes nothing.
    pub async fn message(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        id: MessageId,
        freshness: Freshness,
    ) -> Result<MessageView, ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut message = read::get_message(view.as_ref(), project, queue, id)??;
        hide_signatures(caller, project, queue, [&mut message]);
        Ok(message)
    }

    /// The first `count` (1..=100) messages a reserve would get, in its order. Changes nothing.
    pub async fn peek(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        count: u32,
        freshness: Freshness,
    ) -> Result<Vec<MessageView>, ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        check_count(count)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut messages = read::peek(view.as_ref(), project, queue, count)??;
        hide_signatures(caller, project, queue, &mut messages);
        Ok(messages)
    }
}

/// Whether it can be reserved as soon as it is there, as far as can be told before.
pub(crate) fn is_startable(message: &NewMessage) -> bool {
    message.delay == Millis::ZERO && message.ordering_key.is_none()
}

pub(crate) fn check_count(count: u32) -> Result<(), Rejection> {
    if (1..=RESERVE_COUNT_MAX).contains(&count) {
        return Ok(());
    }
    let (what, count_max) = (Counted::Reservations, u64::from(RESERVE_COUNT_MAX));
    Err(Rejection::CountOutOfRange { what, count: u64::from(count), count_max })
}

pub(crate) fn check_wait(wait: Millis) -> Result<(), ServiceError> {
    if wait > WAIT_MAX {
        return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
    }
    Ok(())
}

pub(crate) fn check_timeout(timeout: Option<Millis>) -> Result<(), Rejection> {
    let (min, max) = (MESSAGE_TIMEOUT_MIN, MESSAGE_TIMEOUT_MAX);
    match timeout {
        Some(given) if !(min..=max).contains(&given) => {
            Err(Rejection::TimeOutOfRange { what: Timed::MessageTimeout, given, min, max })
        }
        Some(_) | None => Ok(()),
    }
}
