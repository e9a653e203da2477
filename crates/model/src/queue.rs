//! Queues and messages as the user sees them.

use crate::work::NewTask;
use std::sync::Arc;

use crate::alert::{Alert, AlertsPatch};
use crate::ids::{MessageId, OrderingKey, QueueName, ReservationId};
use crate::limits::{
    BODY_BYTES_MAX, LONG_TIME_MAX, MAX_RESERVATIONS_DEFAULT, MESSAGE_EXPIRATION_DEFAULT,
    MESSAGE_EXPIRATION_MAX, MESSAGE_EXPIRATION_MIN, MESSAGE_TIMEOUT_DEFAULT, MESSAGE_TIMEOUT_MIN,
    ORDERING_KEY_BYTES_MAX,
};
use crate::message::Extras;
use crate::message_options::MessageOptions;
use crate::push::{PushPatch, PushSettings};
use crate::queue_options::{OptionsPatch, QueueOptions};
use crate::rejection::{Named, Rejection, Timed};
use crate::units::Millis;

/// Settings of a queue. Source: ironmq-v3.md 3.1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueSettings {
    /// How long a reservation lasts when the caller names no time. SQS can set it to 0, which only
    /// `QueueCommand::Receive` honors: see `reservation_timeout`.
    pub message_timeout: Millis,
    /// How long a message lives, from its post.
    pub message_expiration: Millis,
    /// Where a message goes that was reserved too often; `None` keeps it for ever.
    pub dead_letter: Option<DeadLetter>,
    /// What is run for each message.
    pub worker: Option<QueueWorker>,
    /// `None` for a pull queue. A push queue has no `dead_letter`, `worker` or `alerts`.
    pub push: Option<Arc<PushSettings>>,
    /// At most `ALERTS_MAX`.
    pub alerts: Vec<Alert>,
    pub options: QueueOptions,
}

impl QueueSettings {
    /// The default timeout of every reservation but those of `QueueCommand::Receive`.
    pub fn reservation_timeout(&self) -> Millis {
        self.message_timeout.max(MESSAGE_TIMEOUT_MIN)
    }

    /// How long a message without an expiration of its own lives; may be `Millis::NEVER`.
    pub fn message_life(&self) -> Millis {
        if self.options.never_expire { Millis::NEVER } else { self.message_expiration }
    }
}

/// IronMQ's defaults, which every queue had below cluster version 6.
impl Default for QueueSettings {
    fn default() -> Self {
        QueueSettings {
            message_timeout: MESSAGE_TIMEOUT_DEFAULT,
            message_expiration: MESSAGE_EXPIRATION_DEFAULT,
            dead_letter: None,
            worker: None,
            push: None,
            alerts: Vec::new(),
            options: QueueOptions::default(),
        }
    }
}

/// A dead-letter setting: a message already reserved `max_reservations` times is moved to `queue`
/// instead of being reserved again. `max_reservations` is 1..=1000.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    pub queue: QueueName,
    pub max_reservations: u32,
}

/// Each message becomes a task as soon as there is a slot for it, with its body as payload. It is
/// acknowledged when the task is complete, and comes back when that ends otherwise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueWorker {
    /// Without its payload. `NewTask::has_options` needs cluster version 7.
    pub task: Box<NewTask>,
    /// A task takes up to so many messages, 1..=`WORKER_BATCH_MAX`, and gets them as an SQS event.
    /// Needs cluster version 3.
    pub batch: Option<u32>,
}

/// Changes to a queue's settings; `None` leaves a setting as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueuePatch {
    pub message_timeout: Option<Millis>,
    pub message_expiration: Option<Millis>,
    pub dead_letter: Option<DeadLetterPatch>,
    pub worker: Option<WorkerPatch>,
    pub push: Option<Box<PushPatch>>,
    pub alerts: Option<AlertsPatch>,
    /// A missing queue is not created: `QueueMissing`.
    pub must_exist: bool,
    pub options: Option<Box<OptionsPatch>>,
}

impl QueuePatch {
    /// The batch size of the worker that it sets.
    pub fn worker_batch(&self) -> Option<u32> {
        match &self.worker {
            Some(WorkerPatch::Set(worker)) => worker.batch,
            Some(WorkerPatch::Remove) | None => None,
        }
    }

    /// Whether its worker or one of its subscribers gives options to its tasks.
    pub fn needs_version_7(&self) -> bool {
        let subscribers = self.push.iter().flat_map(|push| push.given());
        subscribers.flat_map(|subscriber| &subscriber.local).any(|to| to.needs_version_7())
            || matches!(&self.worker, Some(WorkerPatch::Set(worker)) if worker.task.has_options())
    }

    /// Whether it uses a field that cluster version 2 added.
    pub fn needs_version_2(&self) -> bool {
        self.push.is_some() || self.alerts.is_some() || self.must_exist || self.options.is_some()
    }
}

/// A change of the worker: it is always named as a whole.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkerPatch {
    Remove,
    Set(QueueWorker),
}

/// A change of the dead-letter setting. Source: ironmq-v3.md section 8.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeadLetterPatch {
    Remove,
    /// `queue: None` keeps the queue already named (rejected when there is none);
    /// `max_reservations: None` keeps the number, or takes the default of 10.
    Set {
        queue: Option<QueueName>,
        max_reservations: Option<u32>,
    },
}

/// Default number of reservations when a dead-letter queue is first named.
pub const fn default_max_reservations() -> u32 {
    MAX_RESERVATIONS_DEFAULT
}

/// A message to be posted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NewMessage {
    /// 0..=`BODY_BYTES_MAX` bytes; any bytes (the Iron door allows UTF-8 alone).
    pub body: Vec<u8>,
    /// Not reservable before this much log time has passed: 0..=`DELAY_MAX`. 0 takes the
    /// queue's delay, unless `MessageOptions::overrides_delay` is set.
    pub delay: Millis,
    /// Life of this message; `None` takes the queue's.
    pub expiration: Option<Millis>,
    /// Waits until every older message of the same key in the queue is gone.
    pub ordering_key: Option<OrderingKey>,
    /// Needs cluster version 2 unless it is empty.
    pub extras: Extras,
    /// Need cluster version 2 unless they are the default.
    pub options: MessageOptions,
}

impl NewMessage {
    /// Bytes of its body and its extras.
    pub fn bytes(&self) -> u64 {
        (self.body.len() + self.extras.bytes()) as u64
    }

    /// The checks that do not depend on the queue. `delay_max` is `DELAY_MAX`, or `LONG_TIME_MAX`
    /// for a `QueueCommand::Post`. Rejects: `AttributeInvalid`, `LengthOutOfRange`,
    /// `TimeOutOfRange`.
    pub fn check(&self, delay_max: Millis) -> Result<(), Rejection> {
        let length = |what, bytes: u64, min, bytes_max: usize| {
            let bytes_max = bytes_max as u64;
            match (min..=bytes_max).contains(&bytes) {
                true => Ok(()),
                false => Err(Rejection::LengthOutOfRange { what, bytes, bytes_max }),
            }
        };
        let time = |what, given: Option<Millis>, min, max| match given {
            Some(given) if given < min || given > max => {
                Err(Rejection::TimeOutOfRange { what, given, min, max })
            }
            _ => Ok(()),
        };
        self.extras.check()?;
        length(Named::Body, self.bytes(), 0, BODY_BYTES_MAX)?;
        time(Timed::Delay, Some(self.delay), Millis::ZERO, delay_max)?;
        let (min, max) = (MESSAGE_EXPIRATION_MIN, MESSAGE_EXPIRATION_MAX);
        time(Timed::MessageExpiration, self.expiration, min, max)?;
        if let Some(key) = &self.ordering_key {
            length(Named::OrderingKey, key.as_str().len() as u64, 1, ORDERING_KEY_BYTES_MAX)?;
        }
        time(Timed::TimeToRun, self.options.time_to_run, MESSAGE_TIMEOUT_MIN, LONG_TIME_MAX)?;
        self.options.labels.as_ref().map_or(Ok(()), |labels| labels.check())
    }
}

/// Names a message in a delete, with the reservation under which it is held, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Handle {
    pub message: MessageId,
    pub reservation: Option<ReservationId>,
}

/// A message under a reservation that was told to nobody.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    pub message: MessageId,
    pub reservation: ReservationId,
}
