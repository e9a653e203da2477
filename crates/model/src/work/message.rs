//! Messages that become tasks: the work that waits in queues with a worker.

use crate::ids::{ProjectId, QueueName, RunnerId, TaskId};
use crate::queue::Held;

/// A slot for the oldest message of a queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageSlot {
    pub project: ProjectId,
    pub queue: QueueName,
    pub runner: RunnerId,
    /// Of the runner, as far as the one who places knows.
    pub incarnation: u64,
    /// As in `Assignment`.
    pub slot: Option<u32>,
}

/// What became of a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageTask {
    /// The queue has no worker any more, or there is no room for a task of it.
    Refused,
    /// No message could be reserved.
    Empty,
    /// A runner has the task, and the task has the message. Of a batch, `held` is the first.
    Began { task: TaskId, held: Held },
}
