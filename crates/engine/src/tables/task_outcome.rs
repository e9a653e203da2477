//! The fields of a task's row about its failure and its throttling, which format 6 added. Defaults
//! write nothing.

use bessemer_model::Millis;
use bessemer_model::work::Cause;

use crate::codec::bytes::{Reader, Writer};
use crate::codec::report::{put_cause, take_cause};
use crate::fault::DecodeError;
use crate::tables::task::TaskRow;

/// These continue the tags of `task_flow.rs`.
const CAUSE: u8 = 170;
const REQUESTED_RETRIES: u8 = 171;
const THROTTLED: u8 = 172;
const UNFIT_ATTEMPTS: u8 = 173;
const IS_UNFIT: u8 = 174;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TaskOutcome {
    /// Set when it ends as `End::Error`. Read it with `TaskRow::cause`.
    pub cause: Option<Cause>,
    /// The retries that its job has asked for without a `retries` setting, since the last manual one.
    pub requested_retries: u32,
    /// Set from its first throttled attempt until it reaches a durable wait.
    pub throttled: Option<Throttled>,
    /// Its attempts that ended with `Cause::Unfit`.
    pub unfit_attempts: u32,
    /// Its newest attempt was one of them, and it waits for the next.
    pub is_unfit: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Throttled {
    pub since: Millis,
    /// The number of the first attempt that was throttled.
    pub attempt: u32,
}

impl TaskRow {
    /// Why it failed, also if it ended before cluster version 6.
    pub fn cause(&self) -> Cause {
        self.flow.outcome.cause.unwrap_or_else(|| Cause::of_message(&self.message))
    }
}

impl TaskOutcome {
    /// Without what applies to one try only.
    pub fn for_retry(self) -> TaskOutcome {
        TaskOutcome { requested_retries: self.requested_retries, ..TaskOutcome::default() }
    }

    pub fn put_fields(self, writer: &mut Writer) {
        writer.field(CAUSE, self.cause, put_cause);
        writer.number_field(REQUESTED_RETRIES, self.requested_retries.into(), 0);
        writer.field(THROTTLED, self.throttled, |writer, throttled| {
            writer.var(throttled.since.0);
            writer.var(throttled.attempt.into());
        });
        writer.number_field(UNFIT_ATTEMPTS, self.unfit_attempts.into(), 0);
        writer.flag_field(IS_UNFIT, self.is_unfit);
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<TaskOutcome, DecodeError> {
        Ok(TaskOutcome {
            cause: reader.field(CAUSE, take_cause)?,
            requested_retries: u32::try_from(reader.number_field(REQUESTED_RETRIES, 0)?)
                .map_err(|_| reader.malformed())?,
            throttled: reader.field(THROTTLED, |reader| {
                Ok(Throttled { since: Millis(reader.var()?), attempt: reader.var32()? })
            })?,
            unfit_attempts: u32::try_from(reader.number_field(UNFIT_ATTEMPTS, 0)?)
                .map_err(|_| reader.malformed())?,
            is_unfit: reader.flag_field(IS_UNFIT)?,
        })
    }
}
