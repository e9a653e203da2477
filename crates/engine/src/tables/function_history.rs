//! The tasks that ended from cluster version 5, in two lists per function that are ordered by end.
//!
//! Table `Row`: `[` project number, code → row. Table `Index`: `[` project number, code, kind, end,
//! task: is kept · `]` project number, measure, size class from the largest, code: has that size ·
//! `}` first try, task: is a finished retry.
//! Invariant: a function has a row exactly while it has such a task, even after it was deleted.

use bessemer_model::limits::HISTORY_AGE;
use bessemer_model::work::{End, TaskState};
use bessemer_model::{CodeId, CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::{DecodeError, Fault};
use crate::paging::{Page, each};
use crate::tables::history::Cursor;
use crate::tables::stats::Embedded;
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_at, number_key};

const VERSION: u8 = 1;
/// The most functions that `all` reads. Deleted ones count, so a project can have more.
pub(crate) const READ_MAX: usize = 2_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Completed or cancelled.
    Successes,
    Failures,
}

/// What a history quota counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Measure {
    Tasks,
    Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FunctionRow {
    pub name: CodeName,
    /// By `Kind`.
    pub lists: [TaskList; 2],
    /// Its `Timer::FunctionHistory`, no later than its first task expires.
    pub due: Option<Millis>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TaskList {
    pub tasks: u64,
    pub bytes: u64,
    /// No task is before this. Scans start here, after the tombstones of deleted tasks.
    pub from: Cursor,
    /// A copy of the chosen retention, which outlives the function.
    pub age: Option<Millis>,
    /// When a quota last evicted one of its tasks, and how old that task was.
    pub evicted: Option<(Millis, Millis)>,
}

/// The sum of a project's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    pub tasks: u64,
    pub bytes: u64,
    /// The id of the task that ended last.
    pub newest: u64,
}

impl Kind {
    pub const ALL: [Kind; 2] = [Kind::Successes, Kind::Failures];

    pub fn of(row: &TaskRow) -> Kind {
        let has_failed = matches!(row.state, TaskState::Ended(End::Error | End::TimedOut));
        if has_failed { Kind::Failures } else { Kind::Successes }
    }
}

pub(crate) fn key(project: u64, code: CodeId) -> Vec<u8> {
    bytes_key(b'[', project, &code.0.to_be_bytes())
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
    number_key(b'}', first.0)
}

/// `None` for a first try.
pub(crate) fn retry_key(id: TaskId, row: &TaskRow) -> Option<Vec<u8>> {
    row.original.map(|first| [&retries(first)[..], &id.0.to_be_bytes()].concat())
}

pub(crate) fn sizes(project: u64, measure: Measure) -> Vec<u8> {
    bytes_key(b']', project, &[measure as u8])
}

/// Each doubling has four classes, so that a size rarely changes its key.
pub(crate) fn size_key(project: u64, code: CodeId, measure: Measure, size: u64) -> Vec<u8> {
    let shift = size.max(4).ilog2() - 2;
    let class = (4 * u64::from(shift) + (size >> shift)) as u8;
    [&sizes(project, measure)[..], &[!class], &code.0.to_be_bytes()].concat()
}

/// The project's rows by ascending id, up to `READ_MAX`.
pub(crate) fn all(view: &dyn KvRead, project: u64) -> Result<Vec<(CodeId, FunctionRow)>, Fault> {
    let mut rows = Vec::new();
    each(
        view,
        Table::Row,
        &number_key(b'[', project),
        &Page::first(READ_MAX),
        &mut |key, value| {
            rows.push((number_at(key, 9), FunctionRow::decode(value)));
        },
    )?;
    rows.into_iter().map(|(id, row)| Ok((CodeId(id?), row?))).collect()
}

impl TaskList {
    pub const EMPTY: TaskList =
        TaskList { tasks: 0, bytes: 0, from: Cursor::START, age: None, evicted: None };

    pub fn size(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Tasks => self.tasks,
            Measure::Bytes => self.bytes,
        }
    }

    pub fn retention(&self) -> Millis {
        self.age.unwrap_or(HISTORY_AGE)
    }

    fn take(reader: &mut Reader<'_>) -> Result<TaskList, DecodeError> {
        Ok(TaskList {
            tasks: reader.var()?,
            bytes: reader.var()?,
            from: Cursor::take(reader)?,
            age: reader.option_var()?.map(Millis),
            evicted: reader.option(|reader| Ok((Millis(reader.var()?), Millis(reader.var()?))))?,
        })
    }
}

impl FunctionRow {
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
        for list in &self.lists {
            for number in [list.tasks, list.bytes, list.from.ended_at.0, list.from.task.0] {
                writer.var(number);
            }
            writer.option_var(list.age.map(|age| age.0));
            writer.option(list.evicted, |writer, (at, age)| {
                writer.var(at.0);
                writer.var(age.0);
            });
        }
        writer.option_var(self.due.map(|due| due.0));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<FunctionRow, DecodeError> {
        let mut reader = Reader::new("history row of a function", bytes);
        reader.version(VERSION)?;
        let row = FunctionRow {
            name: CodeName::new(reader.text()?),
            lists: [TaskList::take(&mut reader)?, TaskList::take(&mut reader)?],
            due: reader.option_var()?.map(Millis),
        };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_size_comes_first_unless_it_is_within_a_quarter() {
        let key = |size| size_key(1, CodeId(1), Measure::Bytes, size);
        for size in (0..5_000).chain([1 << 40, u64::MAX / 2]) {
            assert!(key(size + 1) <= key(size) && key(size + size / 4 + 1) < key(size), "{size}");
        }
    }
}
