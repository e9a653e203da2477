//! Move tasks: redrives of a whole queue that the leader advances in the background.

use crate::ids::{MoveId, QueueName};
use crate::units::Millis;

/// Moves the messages that `source` had at `started_at`, oldest first, as `Redrive` does. Messages
/// that are reserved or buried when their turn comes stay in the source.
///
/// A source has at most one running task, and keeps its newest `MOVE_TASKS_KEPT`. They are deleted
/// with it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MoveTask {
    /// Unique in the Raft group; a later task has a larger one.
    pub id: MoveId,
    pub source: QueueName,
    /// `None`: each message returns to the queue that dead-lettered it.
    pub target: Option<QueueName>,
    /// Messages per second, 1..=`MOVE_PER_SECOND_MAX`. `None`: not limited.
    pub per_second: Option<u32>,
    pub status: MoveStatus,
    pub started_at: Millis,
    /// Messages in the source at the start.
    pub total: u64,
    pub moved: u64,
    /// While it runs: the log time before which a step moves nothing.
    pub next_step_at: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveStatus {
    Running,
    Completed,
    Cancelled,
    /// It stopped at a message that cannot be moved. That one and later ones are in the source.
    Failed(MoveFailure),
}

impl MoveStatus {
    /// As the native APIs show it.
    pub fn name(self) -> &'static str {
        match self {
            MoveStatus::Running => "running",
            MoveStatus::Completed => "completed",
            MoveStatus::Cancelled => "cancelled",
            MoveStatus::Failed(_) => "failed",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveFailure {
    /// The task has no target, and the message is not a dead letter of another queue.
    OriginUnknown,
    /// The message's target does not exist.
    TargetMissing,
    /// None of the subscribers that the message failed for is subscribed any more.
    SubscribersMissing,
}

impl MoveFailure {
    /// As the native APIs show it.
    pub fn name(self) -> &'static str {
        match self {
            MoveFailure::OriginUnknown => "origin_unknown",
            MoveFailure::TargetMissing => "target_missing",
            MoveFailure::SubscribersMissing => "subscribers_missing",
        }
    }
}
