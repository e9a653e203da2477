//! The long poll on one queue, for a reserve and for an SQS receive.
//!
//! Not here: the order of waiters (`waiters`), and waiting on several queues (`reserve_any.rs`).

use std::time::Duration;

use bessemer_engine::read;
use bessemer_model::{Command, Millis, NotDone, Outcome, ProjectId, QueueName, Request};

use crate::caller::Caller;
use crate::delivery::{Delivery, Flight, leave_out_gone};
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, fenced, keyed, mismatched};
use crate::waiters::{LEFT_MAX, Turn};

/// An authorized and validated request that may wait.
pub(crate) struct LongPoll<'a> {
    pub caller: &'a Caller,
    pub project: &'a ProjectId,
    pub queue: &'a QueueName,
    /// What each try proposes. Its outcome is `Reserved`.
    pub command: Command,
    pub wait: Millis,
    pub key: Option<&'a str>,
}

impl Service {
    /// Waits in the queue's line and tries in its turns; `Service::reserve` has the rules.
    pub(crate) async fn long_poll(&self, poll: LongPoll<'_>) -> Result<Delivery, ServiceError> {
        let LongPoll { caller, project, queue, key, .. } = poll;
        let project_max = self.waiters_max(project).await?;
        let mut ticket = self.waiters.join(project, queue, project_max)?;
        let wait = Duration::from_millis(poll.wait.0);
        let ends = self.runtime.elapsed() + wait;
        let mut deadline = self.runtime.sleep(wait);
        loop {
            let mut expects = false;
            match ticket.turn(deadline.as_mut()).await {
                Turn::Try => (),
                // The outcome of a key is not risked for what is only expected.
                Turn::Expect => expects = key.is_none(),
                // A wait ends with a proposal. That fires the timers that are due, gives a key its one
                // outcome, and fails on a partitioned node.
                Turn::TimeOver => {
                    return self.reserve_once(caller, project, poll.command, key).await;
                }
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
                let mut tried = self.try_in_turn(&poll, looks).await;
                let is_late = self.runtime.elapsed() >= ends;
                if !looks && !is_late && matches!(tried, Err(ServiceError::NotDone(_))) {
                    // Then what it expected has not come either, and nothing has changed for it.
                    tried = Ok(None);
                }
                match tried {
                    Ok(Some(delivery)) => {
                        let is_full = delivery.messages.len() >= poll.command.messages();
                        ticket.found(if is_full { self.left_in(project, queue) } else { 0 });
                        return Ok(delivery);
                    }
                    Ok(None) if ticket.found_nothing() => continue,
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
        poll: &LongPoll<'_>,
        looks: bool,
    ) -> Result<Option<Delivery>, ServiceError> {
        let LongPoll { caller, project, queue, key, .. } = *poll;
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
        let delivery = self.reserve_once(caller, project, poll.command.clone(), key).await?;
        Ok((!delivery.messages.is_empty() || key.is_some()).then_some(delivery))
    }

    /// Proposes a `ReserveMessages` or a `Receive` for a caller who may consume its queue.
    pub(crate) async fn reserve_once(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: Command,
        key: Option<&str>,
    ) -> Result<Delivery, ServiceError> {
        self.check_still_valid(caller)?;
        let request = Request { origin: fenced(caller.fence()), ..keyed(project, command, key) };
        match Flight::new(self.undoer(project), request, self.options.patience).await? {
            (Outcome::Reserved { mut messages }, undo) => {
                leave_out_gone(&mut messages);
                Ok(Delivery { messages, undo })
            }
            _ => mismatched("ReserveMessages"),
        }
    }

    /// Messages that may be ready for the next waiter, after one got all that it asked for. What
    /// cannot be counted is tried for: the served one gets its messages all the same.
    pub(crate) fn left_in(&self, project: &ProjectId, queue: &QueueName) -> usize {
        if self.waiters.waiting() == 1 {
            return 0;
        }
        let left = self.look(project, |rows| read::count_ready_at_most(rows, project, queue));
        left.map_or(LEFT_MAX, |left| left.unwrap_or(0))
    }
}
