//! Move tasks: redrives of a whole queue that the leader advances in the background.

use crate::ids::{MoveId, QueueName};
use crate::units::Millis;

/// Moves the messages that `source` had at `started_at`, oldest first, as `Redrive` does.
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
    pub mode: MoveMode,
    /// All 0 in `MoveMode::Strict`.
    pub left: MoveLeft,
}

/// Which messages a task moves. All but `Strict` need cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum MoveMode {
    /// As in SQS: leaves reserved and buried messages, and fails at one that has nowhere to go.
    #[default]
    Strict,
    /// Skips and counts the messages that `Redrive` cannot move. Never fails.
    All,
    /// `All` for the dead letters of this queue.
    Origin(QueueName),
}

impl MoveMode {
    pub fn origin(&self) -> Option<&QueueName> {
        match self {
            MoveMode::Origin(queue) => Some(queue),
            MoveMode::Strict | MoveMode::All => None,
        }
    }
}

/// Messages that a task has examined and left in the source, by reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MoveLeft {
    /// Not selected by `MoveMode::Origin`.
    pub other_origin: u64,
    pub reserved: u64,
    pub origin_unknown: u64,
    pub target_missing: u64,
    pub subscribers_missing: u64,
}

impl MoveLeft {
    pub fn add(&mut self, failure: MoveFailure) {
        match failure {
            MoveFailure::OriginUnknown => self.origin_unknown += 1,
            MoveFailure::TargetMissing => self.target_missing += 1,
            MoveFailure::SubscribersMissing => self.subscribers_missing += 1,
        }
    }

    /// Selected messages that could not be moved.
    pub fn skipped(&self) -> u64 {
        self.reserved + self.origin_unknown + self.target_missing + self.subscribers_missing
    }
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
