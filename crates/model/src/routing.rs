//! Commands that move messages on, and that configure routes. All need cluster version 2.

use crate::ids::{MessageId, MoveId, QueueName};
use crate::move_task::MoveMode;
use crate::notify::NotifyAction;
use crate::push::Dispatch;
use crate::route::{Route, RouteKey};

/// The comment names the outcome and what may be rejected, in check order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoutingCommand {
    /// Records attempts, fans out new messages, delivers within the project, and grants leases.
    /// Proposed by nodes, never for a caller and never with an idempotency key.
    /// → `Outcome::Dispatched`. `QueueMissing`, also for a pull queue.
    Dispatch(Dispatch),
    /// Moves 1..=`REDRIVE_COUNT_MAX` messages of a pull queue, each to the tail of its target and
    /// each atomically. → `Outcome::Redriven`. `QueueMissing`, `SettingInvalid`.
    Redrive { queue: QueueName, moves: Vec<(MessageId, QueueName)> },
    /// Starts a `MoveTask` for a pull queue. Whether `queue` is a dead-letter queue is not checked.
    /// → `Outcome::Move`. `QueueMissing` (also for `target`), `SettingInvalid`, `CountOutOfRange`,
    /// `MoveRunning`. Without `target`, the origin in `mode` must exist.
    StartMove {
        queue: QueueName,
        target: Option<QueueName>,
        per_second: Option<u32>,
        mode: MoveMode,
    },
    /// Advances a task by up to `REDRIVE_COUNT_MAX` messages, as its rate allows, and ends it after
    /// the last. Proposed by the leader; early, repeated and late steps are harmless.
    /// → `Outcome::Move`. `QueueMissing`, `MoveMissing` unless it is running.
    StepMove { queue: QueueName, id: MoveId },
    /// Stops a task. Moved messages stay moved. → `Outcome::Move`. `QueueMissing`, `MoveMissing`
    /// unless it is running.
    CancelMove { queue: QueueName, id: MoveId },
    /// Creates or replaces a route. → `Done`. `SettingInvalid`, `CodeMissing`, `SecretMissing`,
    /// `OverQuota`.
    PutRoute(Box<Route>),
    /// → `Done`. `RouteUnknown`.
    DeleteRoute(RouteKey),
    /// Acts on a subscription to notifications. Needs cluster version 4.
    Notify { name: Box<str>, action: NotifyAction },
}

/// What became of one message of a `Redrive`. Unless it was moved, nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Redriven {
    Moved,
    /// It is not in the queue.
    Missing,
    /// A consumer holds it, or it is in a FIFO queue behind an older message of its ordering key.
    Reserved,
    /// Its target does not exist.
    TargetMissing,
    /// None of the subscribers that it failed for is subscribed any more.
    SubscribersMissing,
}
