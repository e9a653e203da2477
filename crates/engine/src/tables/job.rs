//! Jobs with several tries, and a project's totals of them. Format 6 added both.
//!
//! Table `Row`: `}` job → row. A job's id is that of one of its present or former tries.

use std::ops::{AddAssign, SubAssign};

use bessemer_model::limits::HISTORY_BYTES_PER_TASK;
use bessemer_model::{Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::{DecodeError, Fault};
use crate::tables::function_history::{Kind, Measure};
use crate::tables::prefixes::row;
use crate::tables::stats::{Embedded, put_all, take_all};
use crate::tables::task::TaskRow;
use crate::tables::{read, short_key};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct JobRow {
    /// The tasks whose `TaskFlow::job` names it, by ascending id.
    pub tries: Vec<TaskId>,
    /// How many of them have not ended.
    pub unfinished: u64,
    /// The sum of `TaskRow::kept_bytes` of the others.
    pub bytes: u64,
    /// The try that ended last. `None` if none has, or if a sweep has deleted it.
    pub last: Option<TaskId>,
    /// A try may point to a task outside the job, such as one that an older version has deleted.
    pub is_partial: bool,
}

/// An amount of finished tasks, in both measures of the history quotas.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Size {
    pub tasks: u64,
    pub bytes: u64,
}

/// The part of `WorkUsage` that format 6 added.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct JobTotals {
    /// The sum of the lists of `Kind::Failures`, of the functions with `FunctionRow::has_jobs`.
    pub failures: Size,
    /// The sum of `JobRow::held`. It does not count towards the history quotas.
    pub held: Size,
    /// The `once` values that have outlived their jobs. None of them expires before `once_from`.
    pub once_values: u64,
    pub once_from: Millis,
}

pub(crate) fn key(job: TaskId) -> [u8; 9] {
    short_key(row::JOB, job.0)
}

/// The job that a task names.
pub(crate) fn stored(view: &dyn KvRead, job: TaskId) -> Result<JobRow, Fault> {
    let row = read(view, Table::Row, &key(job), JobRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a job is missing", key(job)))
}

impl JobRow {
    /// Of its finished tries.
    pub fn size(&self) -> Size {
        Size { tasks: self.tries.len() as u64 - self.unfinished, bytes: self.bytes }
    }

    /// Its size while it cannot be evicted, and zero otherwise.
    pub fn held(&self) -> Size {
        if self.unfinished > 0 || self.last.is_none() { self.size() } else { Size::default() }
    }

    /// The list of the try that ended last, and what its entry counts as there.
    pub fn entry_of_last(&self, last: &TaskRow) -> (Kind, Size) {
        match self.unfinished {
            0 => (Kind::of(last), self.size()),
            _ => (Kind::Earlier, Size::ENTRY),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(48);
        writer.u8(VERSION);
        writer.list(&self.tries, |writer, id| writer.var(id.0));
        put_all(&mut writer, [self.unfinished, self.bytes]);
        writer.option_var(self.last.map(|id| id.0));
        writer.u8(self.is_partial.into());
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<JobRow, DecodeError> {
        let mut reader = Reader::new("job row", bytes);
        reader.version(VERSION)?;
        let row = JobRow {
            tries: reader.list(|reader| reader.var().map(TaskId))?,
            unfinished: reader.var()?,
            bytes: reader.var()?,
            last: reader.option_var()?.map(TaskId),
            is_partial: reader.flag()?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl Size {
    /// What an entry of `Kind::Earlier` counts as. Its bytes count with its job.
    pub const ENTRY: Size = Size { tasks: 1, bytes: 0 };

    pub fn of(task: &TaskRow) -> Size {
        Size { tasks: 1, bytes: task.kept_bytes() }
    }

    /// The lower amount in each measure.
    pub fn min(self, other: Size) -> Size {
        Size { tasks: self.tasks.min(other.tasks), bytes: self.bytes.min(other.bytes) }
    }

    /// A measure in which it exceeds `max`.
    pub fn over(self, max: Size) -> Option<Measure> {
        let by_bytes = (self.bytes > max.bytes).then_some(Measure::Bytes);
        by_bytes.or((self.tasks > max.tasks).then_some(Measure::Tasks))
    }

    /// An estimate that includes the tasks' own rows.
    pub fn disk_bytes(self) -> u64 {
        self.bytes + self.tasks * HISTORY_BYTES_PER_TASK
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        (self.tasks, self.bytes) = (self.tasks + other.tasks, self.bytes + other.bytes);
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Size) {
        (self.tasks, self.bytes) = (self.tasks - other.tasks, self.bytes - other.bytes);
    }
}

impl Embedded for JobTotals {
    fn put(self, writer: &mut Writer) {
        let JobTotals { failures, held, once_values, once_from } = self;
        put_all(writer, [failures.tasks, failures.bytes, held.tasks, held.bytes]);
        put_all(writer, [once_values, once_from.0]);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut size = || take_all(reader).map(|[tasks, bytes]| Size { tasks, bytes });
        let (failures, held) = (size()?, size()?);
        Ok(JobTotals {
            failures,
            held,
            once_values: reader.var()?,
            once_from: Millis(reader.var()?),
        })
    }
}
