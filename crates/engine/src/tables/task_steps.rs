//! The fields of a task's row for durable steps, which format 4 added. Defaults write nothing.

use bessemer_model::work::TaskState;
use bessemer_model::work::step::{StepKind, Wait};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::take_one;
use crate::fault::DecodeError;
use crate::tables::task::{AttemptRow, TaskRow};

/// These continue the tags of `task_flow.rs`.
const RUN: u8 = 110;
const HAS_JOURNAL: u8 = 111;
const HAS_WAITED: u8 = 112;
const JOURNAL_BYTES: u8 = 113;
const WAIT: u8 = 114;
const SUSPENSIONS: u8 = 115;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskSteps {
    /// The fresh retry that began its run, if one did.
    pub run: Option<TaskId>,
    /// It counts in `JournalRow::tries`.
    pub has_journal: bool,
    /// It or an earlier try was suspended, so it takes the newest revision whenever it is queued.
    pub has_waited: bool,
    /// The size of its journal when it ended.
    pub journal_bytes: u64,
    /// It is suspended if it is delayed. Otherwise the end of its attempt suspends it.
    pub wait: Option<Box<Wait>>,
    pub suspensions: Option<Box<Suspensions>>,
}

/// What the attempts of a task that was suspended do not tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Suspensions {
    /// The number of the newest attempt that ended in a suspension.
    pub attempt: u32,
    /// The oldest attempts, which the row no longer lists, and how long they ran.
    pub dropped: u32,
    pub dropped_run: Millis,
    /// The length of all suspensions that are over.
    pub waited: Millis,
    pub first_in_line: Millis,
    pub first_started: Millis,
}

impl TaskRow {
    /// The first task of its run. `id` is its own.
    pub fn run(&self, id: TaskId) -> TaskId {
        self.flow.steps.run.or(self.original).unwrap_or(id)
    }

    pub fn is_suspended(&self) -> bool {
        self.flow.steps.wait.is_some() && matches!(self.state, TaskState::Delayed { .. })
    }

    /// All zero if it was never suspended.
    pub fn suspensions(&self) -> Suspensions {
        self.flow.steps.suspensions.as_deref().copied().unwrap_or_default()
    }

    /// The attempts since its last suspension. Only these count towards limits.
    pub fn recent_attempts(&self) -> &[AttemptRow] {
        let Suspensions { attempt, dropped, .. } = self.suspensions();
        self.attempts.get(attempt.saturating_sub(dropped) as usize..).unwrap_or_default()
    }

    /// `in_line_since` before any suspension.
    pub fn first_in_line(&self) -> Millis {
        self.flow.steps.suspensions.as_ref().map_or(self.in_line_since, |it| it.first_in_line)
    }

    /// How long it has been suspended in all, at `now`.
    pub fn waited(&self, now: Millis) -> Millis {
        let since = self.newest().and_then(|it| it.ended_at).filter(|_| self.is_suspended());
        self.suspensions().waited.after(Millis(now.0.saturating_sub(since.unwrap_or(now).0)))
    }

    /// Where the log that users see begins. A resumed attempt continues the earlier ones.
    pub fn log_from(&self) -> u64 {
        self.newest().filter(|_| self.flow.steps.suspensions.is_none()).map_or(0, |it| it.log_from)
    }
}

impl TaskSteps {
    /// Without what applies to one try only.
    pub fn for_retry(&self) -> TaskSteps {
        TaskSteps { journal_bytes: 0, wait: None, suspensions: None, ..*self }
    }

    pub fn put_fields(&self, writer: &mut Writer) {
        writer.field(RUN, self.run.map(|task| task.0), Writer::var);
        writer.flag_field(HAS_JOURNAL, self.has_journal);
        writer.flag_field(HAS_WAITED, self.has_waited);
        writer.number_field(JOURNAL_BYTES, self.journal_bytes, 0);
        writer.field(WAIT, self.wait.as_deref(), |writer, wait| {
            writer.text(&wait.name);
            writer.u8(wait.kind as u8);
            writer.var(wait.deadline.0);
        });
        writer.field(SUSPENSIONS, self.suspensions.as_deref(), |writer, it| {
            writer.var(it.attempt.into());
            writer.var(it.dropped.into());
            for time in [it.dropped_run, it.waited, it.first_in_line, it.first_started] {
                writer.var(time.0);
            }
        });
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<TaskSteps, DecodeError> {
        Ok(TaskSteps {
            run: reader.field(RUN, Reader::var)?.map(TaskId),
            has_journal: reader.flag_field(HAS_JOURNAL)?,
            has_waited: reader.flag_field(HAS_WAITED)?,
            journal_bytes: reader.number_field(JOURNAL_BYTES, 0)?,
            wait: reader.field(WAIT, take_wait)?.map(Box::new),
            suspensions: reader.field(SUSPENSIONS, take_suspensions)?.map(Box::new),
        })
    }
}

fn take_wait(reader: &mut Reader<'_>) -> Result<Wait, DecodeError> {
    Ok(Wait {
        name: reader.text()?.into(),
        kind: take_one(reader, &StepKind::ALL)?,
        deadline: Millis(reader.var()?),
    })
}

fn take_suspensions(reader: &mut Reader<'_>) -> Result<Suspensions, DecodeError> {
    Ok(Suspensions {
        attempt: reader.var32()?,
        dropped: reader.var32()?,
        dropped_run: Millis(reader.var()?),
        waited: Millis(reader.var()?),
        first_in_line: Millis(reader.var()?),
        first_started: Millis(reader.var()?),
    })
}
