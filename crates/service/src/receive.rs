//! The SQS receive: a reserve that takes runs of a FIFO group, and whose wait defaults to the queue's.

use bessemer_engine::read;
use bessemer_model::limits::MESSAGE_TIMEOUT_MAX;
use bessemer_model::rejection::Timed;
use bessemer_model::{
    Command, Millis, ProjectId, QueueCommand, QueueName, Rejection, ScopedAction,
};

use crate::caller::Caller;
use crate::delivery::Delivery;
use crate::failure::ServiceError;
use crate::long_poll::LongPoll;
use crate::messages::{check_count, check_wait};
use crate::service::{Freshness, Service};

/// What a receive asks for. `QueueCommand::Receive` describes the first three fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Receive {
    pub count: u32,
    pub timeout: Option<Millis>,
    pub attempt: Option<Box<str>>,
    /// 0..=`WAIT_MAX`. `None` takes the queue's, as this node knows it.
    pub wait: Option<Millis>,
}

impl Service {
    /// Reserves up to `count` messages, waiting for the first one as `reserve` does. Needs consume.
    /// Refuses: `WaitOutOfRange`, `TooManyWaiters`, and what the log rejects.
    pub async fn receive(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        ask: Receive,
    ) -> Result<Delivery, ServiceError> {
        caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        let Receive { count, timeout, attempt, wait } = ask;
        let wait = match wait {
            Some(wait) => wait,
            None => self.default_wait(project, queue).await?,
        };
        check_wait(wait)?;
        self.note_poll(caller, project, queue);
        let may_be_repeated = attempt.is_some();
        let command =
            Command::Queue(QueueCommand::Receive { queue: queue.clone(), count, timeout, attempt });
        if wait == Millis::ZERO {
            return self.reserve_once(caller, project, command, None).await;
        }
        check_count(count)?;
        if let Some(given) = timeout.filter(|given| *given > MESSAGE_TIMEOUT_MAX) {
            let (what, min, max) = (Timed::MessageTimeout, Millis::ZERO, MESSAGE_TIMEOUT_MAX);
            return Err(Rejection::TimeOutOfRange { what, given, min, max }.into());
        }
        // The messages of a repeated attempt are not ready, so no waiter would be called for them.
        if may_be_repeated {
            let delivery = self.reserve_once(caller, project, command.clone(), None).await?;
            if !delivery.messages.is_empty() {
                return Ok(delivery);
            }
        }
        self.long_poll(LongPoll { caller, project, queue, command, wait, key: None }).await
    }

    /// Catches up only if this node does not know the queue. Rejects: `QueueMissing`.
    async fn default_wait(
        &self,
        project: &ProjectId,
        queue: &QueueName,
    ) -> Result<Millis, ServiceError> {
        let found = match self.look(project, |rows| read::queue_info(rows, project, queue))? {
            Some(found) => found,
            None => Box::pin(self.find_queue(project, queue, Freshness::Current)).await?,
        };
        Ok(found.settings.options.wait)
    }
}
