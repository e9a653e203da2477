//! Batches: several tasks of one function that share one call of its handler. They need cluster
//! version 6.
//!
//! Each task stays a job of its own. The runner holds only the first one, which has the slot, the
//! permits, the token and the log of the call.

use crate::QueueWorker;
use crate::ids::TaskId;
use crate::limits::{RESULT_BYTES_MAX, WORKER_BATCH_MAX};
use crate::units::{Millis, TimeSpan};
use crate::work::{CodeSettings, Scheduling};

/// Tasks in one batch.
pub const BATCH_TASKS_MAX: u32 = 1_000;
/// The payloads of one batch. A task that does not fit waits for the next one.
pub const BATCH_PAYLOAD_BYTES_MAX: u64 = 2 << 20;
/// A handler's response to one batch. With a larger one, each task runs again alone.
pub const BATCH_RESPONSE_BYTES_MAX: usize = 4 * RESULT_BYTES_MAX;
pub const BATCH_WAIT_DEFAULT: Millis = Millis::from_secs(1);
pub const BATCH_WAIT_MAX: Millis = Millis::from_secs(3_600);
/// Marks the event of a batch. Its value is the number of tasks.
pub const BATCH_VARIABLE: &str = "BESSEMER_BATCH";

/// When the waiting tasks of one key start as a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Batching {
    /// 1..=`BATCH_TASKS_MAX`.
    pub size: u32,
    /// How long the oldest task waits for the batch to fill.
    pub wait: Millis,
}

impl Batching {
    /// Until when `waiting` tasks are held back, if the oldest has waited since `since`. `None` if
    /// they may start at `now`.
    pub fn fills_until(self, waiting: u64, since: Millis, now: Millis) -> Option<Millis> {
        let until = since.min(now).after(self.wait);
        ((1..u64::from(self.size)).contains(&waiting) && now < until).then_some(until)
    }
}

/// The batch in which a task's newest attempt runs, or ran.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchView {
    /// The task that has the log of the call.
    pub first: TaskId,
    pub size: u32,
}

impl Scheduling {
    pub fn batching(&self) -> Option<Batching> {
        Some(Batching { size: self.batch?, wait: self.batch_wait.unwrap_or(BATCH_WAIT_DEFAULT) })
    }
}

impl QueueWorker {
    /// The messages of one task: the trigger's own setting, or else that of its function.
    pub fn batch_size(&self, function: &Scheduling) -> Option<u32> {
        self.batch.or(function.batch.map(|size| size.min(WORKER_BATCH_MAX)))
    }
}

impl CodeSettings {
    /// The error is a sentence for the user.
    pub fn check_batch(&self) -> Result<(), String> {
        let Some(Batching { size, wait }) = self.scheduling.batching() else {
            let why = "batch_wait applies only to batches. Set batch, or remove batch_wait";
            return self.scheduling.batch_wait.map_or(Ok(()), |_| Err(why.to_owned()));
        };
        if !(1..=BATCH_TASKS_MAX).contains(&size) {
            Err(format!("batch must be 1 to {BATCH_TASKS_MAX}"))
        } else if wait > BATCH_WAIT_MAX {
            let (given, max) = (TimeSpan(wait), TimeSpan(BATCH_WAIT_MAX));
            Err(format!("batch_wait is {given}, and the limit is {max}"))
        } else if !self.program.warm {
            Err("batch applies only to handlers. Set handler or warm".to_owned())
        } else {
            Ok(())
        }
    }
}
