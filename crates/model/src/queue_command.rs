//! Queue commands that cluster version 2 added: batches with per-entry results, reserves by group,
//! over several queues and by id, burying, kicking and pausing. None can be part of a transaction.

use crate::ids::{MessageId, QueueName, ReservationId};
use crate::message_options::Priority;
use crate::outcome::ReservedMessage;
use crate::queue::NewMessage;
use crate::queue_options::Rules;
use crate::rejection::Rejection;
use crate::units::Millis;

/// The comment names the outcome and what may be rejected. Each may also be rejected with
/// `ProjectMissing`, and with `CountOutOfRange` or `TimeOutOfRange` for a stated range.
///
/// A reserve finds nothing in a paused queue or a push queue, and moves dead letters on the way as
/// `ReserveMessages` does. `UndoReserve` takes back any of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QueueCommand {
    /// `PostMessages` with a result per message, and delays up to `LONG_TIME_MAX`. It creates a
    /// missing queue. → `Outcome::PostedEach`.
    ///
    /// Only the cases of `Posted` fail an entry. A message that fails `NewMessage::check` rejects
    /// the whole command, as do `OrderingKeyRequired` and `OverQuota`.
    ///
    /// With `Rules::Sqs` the queue must exist (`QueueMissing`), and in a FIFO queue every message
    /// needs a deduplication id (`DeduplicationIdRequired`) and may have no delay of its own.
    Post { queue: QueueName, messages: Vec<NewMessage>, rules: Rules },
    /// The SQS receive: reserves up to `count` (1..=`RESERVE_COUNT_MAX`) messages. In a FIFO queue
    /// it takes as many as it can of one ordering key, in order, before those of the next key; the
    /// rest of a key waits until none of it is reserved.
    /// → `Outcome::Reserved`, with `Metadata::place`. `QueueMissing`, `LengthOutOfRange`.
    Receive {
        queue: QueueName,
        count: u32,
        /// 0..=`MESSAGE_TIMEOUT_MAX`. `None`: the message's time to run, or else the queue's
        /// timeout. With 0 the messages are counted as delivered and are ready for the next
        /// command; one receive never returns a message twice.
        timeout: Option<Millis>,
        /// 1..=`MESSAGE_LABEL_BYTES_MAX` bytes; ignored unless the queue is FIFO. Repeated within
        /// `DEDUPLICATION_WINDOW`, it returns the same messages and reservations and restarts their
        /// timeout, provided that none of them has changed.
        attempt: Option<Box<str>>,
    },
    /// Reserves the ready message with the lowest (priority, position) in 1..=`RESERVE_QUEUES_MAX`
    /// queues, for its time to run. Missing queues are skipped. → `Outcome::ReservedOne`, or
    /// `Outcome::Reserved` without messages if none is ready.
    ReserveAny { queues: Vec<QueueName> },
    /// Reserves a ready, delayed or buried message for its time to run, also in a paused queue, and
    /// never dead-letters it. → `Outcome::ReservedOne`. `QueueMissing`, `MessageMissing`,
    /// `MessageUnavailable` (reserved, behind another of its ordering key, or in a push queue).
    ReserveById { queue: QueueName, message: MessageId },
    /// Applies 1..=`CHANGE_COUNT_MAX` actions in order; each succeeds or fails by itself.
    /// → `Outcome::Changed`. `QueueMissing`.
    Change { queue: QueueName, changes: Vec<(MessageId, Action)> },
    /// Makes up to `count` (1..=`KICK_COUNT_MAX`) messages ready: buried ones in the order of their
    /// burial, delayed ones in the order in which they are due. → `Outcome::Kicked`.
    /// `QueueMissing`.
    Kick {
        queue: QueueName,
        count: u32,
        /// `None`: buried messages if there are any, otherwise delayed ones.
        from: Option<KickFrom>,
    },
    /// Holds back reserves, queue workers and push deliveries for `length` from now, replacing an
    /// earlier pause. 0 resumes; `Millis::NEVER` lasts until then; any other length is at most
    /// `LONG_TIME_MAX`. → `Done`. `QueueMissing` with `must_exist`; otherwise a missing queue is
    /// created (`LengthOutOfRange`, `OverQuota`), unless `length` is 0.
    Pause { queue: QueueName, length: Millis, must_exist: bool },
    /// `DeleteQueue` for a queue without messages, from cluster version 3. → `QueueDeleted`.
    /// `QueueMissing`, `QueueNotEmpty`.
    DeleteEmpty { queue: QueueName },
    /// Acts on a message whoever holds it, and releases the later reserved messages of its ordering
    /// key. From cluster version 3. → `Done`. `QueueMissing`, `MessageMissing`, `MessageUnavailable`
    /// in a push queue, and what `Unblock` names.
    Unblock { queue: QueueName, message: MessageId, how: Unblock },
}

impl QueueCommand {
    /// Every queue that it names.
    pub fn queues(&self) -> &[QueueName] {
        match self {
            QueueCommand::ReserveAny { queues } => queues,
            QueueCommand::Post { queue, .. }
            | QueueCommand::Receive { queue, .. }
            | QueueCommand::ReserveById { queue, .. }
            | QueueCommand::Change { queue, .. }
            | QueueCommand::Kick { queue, .. }
            | QueueCommand::DeleteEmpty { queue }
            | QueueCommand::Unblock { queue, .. }
            | QueueCommand::Pause { queue, .. } => std::slice::from_ref(queue),
        }
    }
}

/// The result for one message of a `QueueCommand::Post`. The SQS sequence number of a new message
/// is `MessageId::sequence`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Posted {
    Stored(MessageId),
    /// Nothing was stored: this earlier message had the same deduplication id.
    Duplicate(MessageId),
    /// Refused: it exceeds the queue's `message_bytes_max`.
    TooLarge {
        bytes_max: u32,
    },
    /// Refused under `Rules::Sqs`: it has a delay, and the queue is FIFO.
    DelayRefused,
}

impl Posted {
    /// `None` if the message was refused.
    pub fn id(self) -> Option<MessageId> {
        match self {
            Posted::Stored(id) | Posted::Duplicate(id) => Some(id),
            Posted::TooLarge { .. } | Posted::DelayRefused => None,
        }
    }
}

/// A message that `ReserveAny` or `ReserveById` reserved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReservedOne {
    pub queue: QueueName,
    /// How long the reservation lasts: the message's time to run, or else
    /// `QueueSettings::reservation_timeout`.
    pub time_to_run: Millis,
    pub message: ReservedMessage,
}

/// What a `QueueCommand::Change` does to one message. An action with a reservation needs it to be
/// the current one (`Changed::Stale`), unless stated otherwise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// The SQS delete. It also accepts the message's latest reservation after that has ended,
    /// except in a FIFO queue (`Changed::Lapsed`).
    Delete { reservation: ReservationId },
    /// The SQS visibility change: moves the deadline to `timeout` (0..=`VISIBILITY_MAX`) from now;
    /// 0 makes the message ready. The reservation id and the delivery count stay. It accepts the
    /// same reservations as `Delete`: a ready message is hidden again. `Changed::TooLong`.
    SetVisibility { reservation: ReservationId, timeout: Millis },
    /// The beanstalkd delete: removes the message if it is not reserved, or is reserved under
    /// `reservation`. `Changed::Stale` if somebody else holds it.
    Remove { reservation: Option<ReservationId> },
    /// Restarts the time to run. The reservation id and the delivery count stay.
    Renew { reservation: ReservationId },
    /// Returns the message to its old position after `delay` (0..=`LONG_TIME_MAX`). `None` keeps
    /// its priority.
    Release { reservation: ReservationId, priority: Option<Priority>, delay: Millis },
    /// Makes the message ready because its holder disconnected. The delivery stays counted; this
    /// counts as neither a timeout nor a release.
    Abandon { reservation: ReservationId },
    /// Sets the message aside until it is kicked, reserved by id or deleted. A buried message does
    /// not expire, and keeps blocking its ordering key. `None` keeps its priority.
    Bury { reservation: ReservationId, priority: Option<Priority> },
    /// Makes a buried or delayed message ready. `Changed::WrongState` for any other.
    Kick,
}

/// The result of one `Action`. Unless it is `Done`, nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Changed {
    Done,
    /// The message is not in the queue.
    Missing,
    /// The reservation has ended or was superseded.
    Stale,
    /// `Delete` and `SetVisibility` in a FIFO queue: the reservation is the latest, but has ended.
    Lapsed,
    /// `Delete` and `SetVisibility`: the reservation was never issued for this message and project.
    /// Checked first, so it does not depend on whether the message exists.
    Invalid,
    /// `SetVisibility`: the deadline would be more than `VISIBILITY_MAX` after the receive.
    TooLong,
    /// The action does not apply to a message in this state, or to a push queue.
    WrongState,
}

impl Changed {
    /// The same result as a rejection, for APIs that change one message per request.
    pub fn into_result(self, message: MessageId) -> Result<(), Rejection> {
        match self {
            Changed::Done => Ok(()),
            Changed::Missing => Err(Rejection::MessageMissing { message }),
            Changed::Stale | Changed::Lapsed | Changed::Invalid | Changed::TooLong => {
                Err(Rejection::ReservationStale { message })
            }
            Changed::WrongState => Err(Rejection::MessageUnavailable { message }),
        }
    }
}

/// What a `QueueCommand::Unblock` does to its message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unblock {
    /// Ends its reservation, delay or burial. `MessageUnavailable` in any other state.
    Release,
    /// `SettingInvalid` with `NO_TARGET` if the queue has no dead-letter queue.
    DeadLetter,
    Delete,
}

impl Unblock {
    /// Each is stored as its index. Only append.
    pub const ALL: [Unblock; 3] = [Unblock::Release, Unblock::DeadLetter, Unblock::Delete];
    pub const NO_TARGET: &str =
        "The queue has no dead-letter queue. Set one, or release or delete the message";

    /// As the APIs show it.
    pub fn name(self) -> &'static str {
        match self {
            Unblock::Release => "release",
            Unblock::DeadLetter => "dead_letter",
            Unblock::Delete => "delete",
        }
    }
}

/// Which messages a `QueueCommand::Kick` makes ready.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KickFrom {
    Buried,
    Delayed,
}
