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
    Command, Handle, MessageId, Millis, NewMessage, NotDone, Outcome, ProjectId, QueueName,
    Rejection, Request, ReservationId, ScopedAction,
};

use crate::caller::Caller;
use crate::delivery::{Delivery, Flight};
use crate::failure::ServiceError;
use crate::race::once_begun;
use crate::service::{Freshness, Service, fenced, keyed, mismatched, project_missing};
use crate::waiters::{LEFT_MAX, Ticket, Turn};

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
    /// was in flight, and only when the log has said so at least once. A keyed request that raced with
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
        if ask.wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
        }
        if ask.wait == Millis::ZERO {
            return self.reserve_once(caller, project, queue, ask, key).await;
        }
        check_before_waiting(&ask)?;
        if let Some(key) = key {
            let view = self.view(project, Freshness::Current).await?;
            if read::retry_key_known(view.as_ref(), project, key)? {
                return self.reserve_once(caller, project, queue, ask, Some(key)).await;
            }
        }
        let project_max = self.waiters_max(project).await?;
        let ticket = self.waiters.join(project, queue, project_max)?;
        self.wait_to_reserve(caller, ticket, project, queue, ask, key).await
    }

    async fn wait_to_reserve(
        &self,
        caller: &Caller,
        mut ticket: Ticket,
        project: &ProjectId,
        queue: &QueueName,
        ask: Reserve,
        key: Option<&str>,
    ) -> Result<Delivery, ServiceError> {
        let wait = Duration::from_millis(ask.wait.0);
        let ends = self.runtime.elapsed() + wait;
        let mut deadline = self.runtime.sleep(wait);
        // Whether the log has said that there is nothing.
        let mut asked = false;
        loop {
            let mut expects = false;
            match ticket.turn(deadline.as_mut()).await {
                Turn::Try => (),
                // The outcome of a key is not risked for what is only expected.
                Turn::Expect => expects = key.is_none(),
                // A keyed wait ends with its one proposal, so that every retry ends alike. What this node
                // sees alone is no answer: it may be cut off.
                Turn::TimeOver if key.is_some() || !asked => {
                    return self.reserve_once(caller, project, queue, ask, key).await;
                }
                Turn::TimeOver => return Ok(Delivery::empty()),
                // The hint may be late, and the queue there again: then the waiting goes on.
                Turn::QueueDeleted => {
                    let view = self.view(project, Freshness::Current).await?;
                    read::count_ready(view.as_ref(), project, queue, 0)??;
                    if !ticket.found_nothing() {
                        continue;
                    }
                }
                Turn::ShuttingDown => return Err(ServiceError::NotDone(NotDone::ShuttingDown)),
            }
            // Each try is one reserve at most; a hint that came during it makes one more.
            loop {
                let looks = !std::mem::take(&mut expects);
                let mut tried =
                    self.try_in_turn(caller, (project, queue), ask, key, looks, &mut asked).await;
                let is_late = self.runtime.elapsed() >= ends;
                if !looks && !is_late && matches!(tried, Err(ServiceError::NotDone(_))) {
                    // Then what it expected has not come either, and nothing has changed for it.
                    tried = Ok(None);
                }
                match tried {
                    Ok(Some(delivery)) => {
                        ticket.found(self.left_after(project, queue, ask, &delivery));
                        return Ok(delivery);
                    }
                    Ok(None) if ticket.found_nothing() => continue,
                    Ok(None) if self.runtime.elapsed() >= ends && key.is_none() && asked => {
                        return Ok(Delivery::empty());
                    }
                    Ok(None) => break,
                    Err(error) => {
                        ticket.failed();
                        return Err(error);
                    }
                }
            }
        }
    }

    /// One try of a waiter: `None` when nothing is ready. Unless it expects something, it looks before it
    /// asks the log, which costs every node: what this one does not see yet comes with a hint. A keyed waiter
    /// looks at the newest state, since the log would keep an empty outcome as *the* outcome of its key.
    async fn try_in_turn(
        &self,
        caller: &Caller,
        (project, queue): (&ProjectId, &QueueName),
        ask: Reserve,
        key: Option<&str>,
        looks: bool,
        asked: &mut bool,
    ) -> Result<Option<Delivery>, ServiceError> {
        if key.is_some() {
            let view = self.view(project, Freshness::Current).await?;
            if read::count_ready(view.as_ref(), project, queue, 1)?? == 0 {
                return Ok(None);
            }
        } else if looks
            && let Ok(Ok(0)) = self.look(project, |rows| read::count_ready(rows, project, queue, 1))
        {
            // A queue that is missing here may be there by now.
            return Ok(None);
        }
        let delivery = self.reserve_once(caller, project, queue, ask, key).await?;
        *asked = true;
        Ok((!delivery.messages.is_empty() || key.is_some()).then_some(delivery))
    }

    async fn reserve_once(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        ask: Reserve,
        key: Option<&str>,
    ) -> Result<Delivery, ServiceError> {
        let Reserve { count, timeout, delete, wait: _ } = ask;
        let command = Command::ReserveMessages { queue: queue.clone(), count, timeout, delete };
        self.check_still_valid(caller)?;
        let request = Request { origin: fenced(caller.fence()), ..keyed(project, command, key) };
        Ok(Flight::new(self.undoer(project), request, queue.clone()).await?)
    }

    /// Messages that may be ready for the next waiter, after one was served: who is called looks himself. What
    /// cannot be counted is tried for: `delivery` reaches its client all the same.
    fn left_after(
        &self,
        project: &ProjectId,
        queue: &QueueName,
        ask: Reserve,
        delivery: &Delivery,
    ) -> usize {
        let alone = self.waiters.waiting() == 1;
        if alone || delivery.messages.len() < ask.count as usize {
            return 0;
        }
        let left = self.look(project, |rows| read::count_ready_at_most(rows, project, queue));
        left.map_or(LEFT_MAX, |left| left.unwrap_or(0))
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
        Ok(read::get_message(view.as_ref(), project, queue, id)??)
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
        Ok(read::peek(view.as_ref(), project, queue, count)??)
    }
}

/// Whether it can be reserved as soon as it is there, as far as can be told before.
fn is_startable(message: &NewMessage) -> bool {
    message.delay == Millis::ZERO && message.ordering_key.is_none()
}

fn check_count(count: u32) -> Result<(), Rejection> {
    if (1..=RESERVE_COUNT_MAX).contains(&count) {
        return Ok(());
    }
    let (what, count_max) = (Counted::Reservations, u64::from(RESERVE_COUNT_MAX));
    Err(Rejection::CountOutOfRange { what, count: u64::from(count), count_max })
}

/// What the log would reject is rejected before it waits, in the log's words.
fn check_before_waiting(ask: &Reserve) -> Result<(), Rejection> {
    check_count(ask.count)?;
    check_timeout(ask.timeout)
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
