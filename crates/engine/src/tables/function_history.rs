//! The finished tasks of each function, in lists that are ordered by end. Format 5 added them.
//!
//! Table `Row`: `[` project number, code → row. Table `Index`: `[` project number, code, kind, end,
//! task: is kept · `]` project number, class and measure, size class from the largest, code: has that
//! size · `}` first try, task: is a retry that ended at cluster version 5.
//! Invariant: a function has a row exactly while it has such a task, even after it was deleted.

use bessemer_model::limits::{HISTORY_AGE, HISTORY_FAILURE_AGE};
use bessemer_model::work::{End, TaskState};
use bessemer_model::{CodeId, CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::{DecodeError, Fault};
use crate::paging::{Page, each};
use crate::tables::history::Cursor;
use crate::tables::prefixes::{index, row};
use crate::tables::stats::{Embedded, put_all};
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at, number_key};

const VERSION: u8 = 1;
/// Tag of the field that format 6 added.
const JOBS: u8 = 1;
/// The most functions that `all` reads. Deleted ones count, so a project can have more.
pub(crate) const READ_MAX: usize = 2_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Finished jobs whose last try has completed or was cancelled.
    Successes,
    /// Finished jobs whose last try has failed: the unresolved failures.
    Failures,
    /// Failed tasks of a queue trigger. Their queue still has the message, or has dead-lettered it.
    Deliveries,
    /// The other finished tries, which go with their job. Only searches read this list.
    Earlier,
}

/// The lists that an eviction chooses from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    Successes,
    Failures,
}

/// The orders of functions by size.
pub const SIZES: [(Class, Measure); 4] = [
    (Class::Successes, Measure::Tasks),
    (Class::Successes, Measure::Bytes),
    (Class::Failures, Measure::Tasks),
    (Class::Failures, Measure::Bytes),
];

/// What a history quota counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Measure {
    Tasks,
    Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FunctionRow {
    pub name: CodeName,
    /// By `Kind`.
    pub lists: [TaskList; 4],
    /// False for a row of format 5. That has only the first two lists, and its sizes of
    /// `Class::Successes` include the failures.
    pub has_jobs: bool,
    /// Its `Timer::FunctionHistory`, no later than its first task expires.
    pub due: Option<Millis>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TaskList {
    /// Of all tries of its jobs.
    pub tasks: u64,
    pub bytes: u64,
    /// No task is before this. Scans start here, after the tombstones of deleted tasks.
    pub from: Cursor,
    /// A copy of the chosen retention, which outlives the function.
    pub age: Option<Millis>,
    /// When a quota last evicted one of its tasks, and how old that task was.
    pub evicted: Option<(Millis, Millis)>,
    /// By ascending `until`.
    pub periods: Vec<Period>,
}

/// An earlier, longer retention that the jobs which ended under it still have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Period {
    /// When the retention was shortened.
    pub until: Millis,
    pub age: Millis,
    /// As `TaskList::from`, for the jobs that ended after `until`.
    pub next: Cursor,
}

/// The sum of a project's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Totals {
    pub tasks: u64,
    pub bytes: u64,
    /// The id of the task that ended last.
    pub newest: u64,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Successes, Kind::Failures, Kind::Deliveries, Kind::Earlier];
    pub const OF_JOBS: [Kind; 3] = [Kind::Successes, Kind::Failures, Kind::Deliveries];

    /// The list of a finished job, given its last try.
    pub fn of(row: &TaskRow) -> Kind {
        match Kind::at_version_5(row) {
            Kind::Failures if row.source.is_some() => Kind::Deliveries,
            kind => kind,
        }
    }

    pub fn at_version_5(row: &TaskRow) -> Kind {
        let has_failed = matches!(row.state, TaskState::Ended(End::Error | End::TimedOut));
        if has_failed { Kind::Failures } else { Kind::Successes }
    }
}

impl Class {
    pub fn kinds(self) -> &'static [Kind] {
        match self {
            Class::Successes => &[Kind::Successes, Kind::Deliveries],
            Class::Failures => &[Kind::Failures],
        }
    }
}

pub(crate) fn key(project: u64, code: CodeId) -> Vec<u8> {
    bytes_key(row::FUNCTION_HISTORY, project, &code.0.to_be_bytes())
}

/// Begins the index keys of a list.
pub(crate) fn list(project: u64, code: CodeId, kind: Kind) -> Vec<u8> {
    [&key(project, code)[..], &[kind as u8]].concat()
}

/// Like an entry of `history.rs`, it ends with its cursor.
pub(crate) fn entry(project: u64, code: CodeId, kind: Kind, at: Cursor) -> Vec<u8> {
    [&list(project, code, kind)[..], &at.ended_at.0.to_be_bytes(), &at.task.0.to_be_bytes()]
        .concat()
}

/// Begins the index keys of the finished retries of a first try.
pub(crate) fn retries(first: TaskId) -> Vec<u8> {
    number_key(index::FINISHED_RETRY, first.0)
}

/// `None` for a first try.
pub(crate) fn retry_key(id: TaskId, row: &TaskRow) -> Option<Vec<u8>> {
    row.original.map(|first| [&retries(first)[..], &id.0.to_be_bytes()].concat())
}

pub(crate) fn sizes(project: u64, (class, measure): (Class, Measure)) -> Vec<u8> {
    bytes_key(index::FUNCTION_BY_SIZE, project, &[2 * class as u8 + measure as u8])
}

/// Each doubling has four classes, so that a size rarely changes its key.
pub fn size_class(size: u64) -> u8 {
    let shift = size.max(4).ilog2() - 2;
    (4 * u64::from(shift) + (size >> shift)) as u8
}

pub fn size_key(project: u64, code: CodeId, of: (Class, Measure), size_class: u8) -> Vec<u8> {
    [&sizes(project, of)[..], &[!size_class], &code.0.to_be_bytes()].concat()
}

/// The project's rows by ascending id, up to `READ_MAX`.
pub(crate) fn all(view: &dyn KvRead, project: u64) -> Result<Vec<(CodeId, FunctionRow)>, Fault> {
    let mut rows = Vec::new();
    each(
        view,
        Table::Row,
        &number_key(row::FUNCTION_HISTORY, project),
        &Page::first(READ_MAX),
        &mut |key, value| {
            rows.push((number_at(key, 9), FunctionRow::decode(value)));
        },
    )?;
    rows.into_iter().map(|(id, row)| Ok((CodeId(id?), row?))).collect()
}

impl TaskList {
    pub const EMPTY: TaskList = TaskList {
        tasks: 0,
        bytes: 0,
        from: Cursor::START,
        age: None,
        evicted: None,
        periods: Vec::new(),
    };

    pub fn size(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Tasks => self.tasks,
            Measure::Bytes => self.bytes,
        }
    }

    /// The cursor of the jobs that ended after the first `part` periods.
    pub fn start(&self, part: usize) -> Cursor {
        part.checked_sub(1).map_or(self.from, |before| self.periods[before].next)
    }

    pub fn start_mut(&mut self, part: usize) -> &mut Cursor {
        part.checked_sub(1).map_or(&mut self.from, |before| &mut self.periods[before].next)
    }

    /// Without its periods.
    fn put(&self, writer: &mut Writer) {
        put_all(writer, [self.tasks, self.bytes, self.from.ended_at.0, self.from.task.0]);
        writer.option_var(self.age.map(|age| age.0));
        writer.option(self.evicted, |writer, (at, age)| put_all(writer, [at.0, age.0]));
    }

    fn take(reader: &mut Reader<'_>) -> Result<TaskList, DecodeError> {
        Ok(TaskList {
            tasks: reader.var()?,
            bytes: reader.var()?,
            from: Cursor::take(reader)?,
            age: reader.option_var()?.map(Millis),
            evicted: reader.option(|reader| Ok((Millis(reader.var()?), Millis(reader.var()?))))?,
            periods: Vec::new(),
        })
    }
}

impl FunctionRow {
    pub fn new(name: CodeName) -> FunctionRow {
        FunctionRow { name, lists: [TaskList::EMPTY; 4], has_jobs: false, due: None }
    }

    /// Of the jobs that end now.
    pub fn retention(&self, kind: Kind) -> Millis {
        let is_unresolved = kind == Kind::Failures && self.has_jobs;
        self.list(kind).age.unwrap_or(if is_unresolved { HISTORY_FAILURE_AGE } else { HISTORY_AGE })
    }

    /// Its place in each of `SIZES`; `None` where it has no task.
    pub fn size_classes(&self) -> [Option<u8>; 4] {
        SIZES.map(|(class, measure)| {
            let kinds = match class {
                _ if self.has_jobs => class.kinds(),
                Class::Successes => &Kind::ALL,
                Class::Failures => &[],
            };
            let size = |measure| kinds.iter().map(|it| self.list(*it).size(measure)).sum::<u64>();
            (size(Measure::Tasks) > 0).then(|| size_class(size(measure)))
        })
    }

    pub fn list(&self, kind: Kind) -> &TaskList {
        &self.lists[kind as usize]
    }

    pub fn size(&self, measure: Measure) -> u64 {
        self.lists.iter().map(|list| list.size(measure)).sum()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(96);
        writer.u8(VERSION);
        writer.text(self.name.as_str());
        self.lists[..2].iter().for_each(|list| list.put(&mut writer));
        writer.option_var(self.due.map(|due| due.0));
        writer.field(JOBS, self.has_jobs.then_some(()), |writer, ()| {
            self.lists[2..].iter().for_each(|list| list.put(writer));
            for list in &self.lists {
                writer.list(&list.periods, |writer, Period { until, age, next }| {
                    put_all(writer, [until.0, age.0, next.ended_at.0, next.task.0]);
                });
            }
        });
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<FunctionRow, DecodeError> {
        let mut reader = Reader::new("history row of a function", bytes);
        reader.version(VERSION)?;
        let mut row = FunctionRow::new(CodeName::new(reader.text()?));
        for list in &mut row.lists[..2] {
            *list = TaskList::take(&mut reader)?;
        }
        row.due = reader.option_var()?.map(Millis);
        row.has_jobs = reader.flag_field(JOBS)?;
        if row.has_jobs {
            for list in &mut row.lists[2..] {
                *list = TaskList::take(&mut reader)?;
            }
            for list in &mut row.lists {
                list.periods = reader.list(|reader| {
                    let (until, age) = (Millis(reader.var()?), Millis(reader.var()?));
                    Ok(Period { until, age, next: Cursor::take(reader)? })
                })?;
            }
        }
        reader.end()?;
        Ok(row)
    }
}

impl Embedded for Totals {
    fn put(self, writer: &mut Writer) {
        [self.tasks, self.bytes, self.newest].into_iter().for_each(|number| writer.var(number));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Totals { tasks: reader.var()?, bytes: reader.var()?, newest: reader.var()? })
    }
}
