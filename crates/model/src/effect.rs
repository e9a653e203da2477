//! Hints from the engine to the process around it. Any of them may be lost: what must happen is
//! found again by looking at the state.

use crate::ids::{NodeId, PoolName, ProjectId, QueueName, RunnerId, TaskId};
use crate::work::task_group::TaskGroupId;

/// Something that became true by applying an entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Effect {
    /// At least one more message of the queue can be reserved: long polls may try.
    MessagesReady { project: ProjectId, queue: QueueName },
    /// A push queue may have work for a `Dispatch`.
    PushReady { project: ProjectId, queue: QueueName },
    /// An alert of the queue fired.
    AlertFired { project: ProjectId, queue: QueueName, alert: crate::ids::AlertId },
    /// A move task was started: the leader has steps to propose.
    MoveStarted,
    /// The queue is gone: long polls on it end.
    QueueDeleted { project: ProjectId, queue: QueueName },
    /// The token can no longer be used: caches forget it.
    TokenRevoked { project: ProjectId, token: crate::ids::TokenId },
    /// A task may find a slot that could not before: a task came, or a slot did.
    TasksWaiting,
    /// The task was assigned to the runner, or the runner must stop it.
    RunnerChanged { runner: RunnerId, task: TaskId },
    /// Something is new about the task: who waits for it may look.
    TaskChanged { task: TaskId },
    /// The stream of the job, which its first try names, or that of a child has news.
    StreamChanged { job: TaskId },
    /// The task group is complete, failed or cancelled.
    TaskGroupEnded { group: TaskGroupId },
    /// The reference has another version. `project` is the number of its project.
    ReferenceChanged { project: u64, name: Box<str> },
    /// An attempt of a task with a sampled trace context has ended, or the task has ended while
    /// it waited for that attempt. `node` proposed the command, unless it is the leader's own.
    SpansEnded { task: TaskId, attempt: u32, node: Option<NodeId> },
    /// A task of the pool has not begun as soon as it was to.
    StartLate { pool: PoolName, task: TaskId },
    /// Rows of an ended store wait for `Sweep`.
    GarbageLeft,
    /// So many messages of the queue reached their expiration in this entry, and were removed.
    MessagesExpired { project: ProjectId, queue: QueueName, count: u64 },
    /// The project was created or deleted with a rate limit, or its limit was changed.
    RateLimitChanged { project: ProjectId },
    /// A project with a rate limit posted so many messages through `node` in this entry.
    RateLimitUsed { project: ProjectId, node: NodeId, count: u64 },
}
