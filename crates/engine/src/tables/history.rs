//! A project's finished tasks, in two lists that are ordered by end time.
//!
//! Table `Index`: `F` project number, end, id: recent · `G` the same: protected failures. The value
//! is empty for a task with its own `Timer::Ended`, which ended before cluster version 3.
//! Invariant: a task that ended before cluster version 5 is in exactly one list, until the upgrade
//! to version 6 moves it. Later ones are in those of `function_history.rs`.

use bessemer_model::{Millis, Quota, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::index;
use crate::tables::stats::Embedded;
use crate::tables::{number_at, number_key};

/// The value for a task that the project's `Timer::History` expires.
pub(crate) const WITHOUT_TIMER: &[u8] = &[1];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum List {
    Recent,
    Protected,
}

/// A position in a list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cursor {
    pub ended_at: Millis,
    pub task: TaskId,
}

/// The part of `WorkUsage` that cluster version 3 added for the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// Copies of the project's quotas: a task knows only its project's number, not its id.
    pub tasks_max: u64,
    pub bytes_max: u64,
    /// The part of `WorkUsage::ended` and `ended_bytes` that is in `List::Protected`.
    pub protected: u64,
    pub protected_bytes: u64,
    /// No task of the list is before this. Scans start here, after the tombstones of deleted tasks.
    pub recent_from: Cursor,
    pub protected_from: Cursor,
    /// When the project's `Timer::History` is due, if it has one.
    pub due: Option<Millis>,
}

impl List {
    pub fn prefix(self, project: u64) -> Vec<u8> {
        match self {
            List::Recent => number_key(index::ENDED_TASK, project),
            List::Protected => number_key(index::PROTECTED_TASK, project),
        }
    }

    pub fn key(self, project: u64, at: Cursor) -> Vec<u8> {
        let mut key = self.prefix(project);
        key.extend_from_slice(&at.ended_at.0.to_be_bytes());
        key.extend_from_slice(&at.task.0.to_be_bytes());
        key
    }
}

impl Cursor {
    pub const START: Cursor = Cursor { ended_at: Millis::ZERO, task: TaskId(0) };
    pub const END: Cursor = Cursor { ended_at: Millis(u64::MAX), task: TaskId(u64::MAX) };

    pub fn of(key: &[u8]) -> Result<Cursor, Fault> {
        let at = key.len().saturating_sub(2 * size_of::<u64>());
        Ok(Cursor { ended_at: Millis(number_at(key, at)?), task: TaskId(number_at(key, at + 8)?) })
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Cursor, DecodeError> {
        Ok(Cursor { ended_at: Millis(reader.var()?), task: TaskId(reader.var()?) })
    }
}

impl Retention {
    pub fn cursor(&mut self, list: List) -> &mut Cursor {
        match list {
            List::Recent => &mut self.recent_from,
            List::Protected => &mut self.protected_from,
        }
    }
}

impl Default for Retention {
    fn default() -> Self {
        let quota = Quota::default();
        Retention {
            tasks_max: quota.history_tasks_max,
            bytes_max: quota.history_bytes_max,
            protected: 0,
            protected_bytes: 0,
            recent_from: Cursor::START,
            protected_from: Cursor::START,
            due: None,
        }
    }
}

impl Embedded for Retention {
    fn put(self, writer: &mut Writer) {
        for count in [self.tasks_max, self.bytes_max, self.protected, self.protected_bytes] {
            writer.var(count);
        }
        for cursor in [self.recent_from, self.protected_from] {
            writer.var(cursor.ended_at.0);
            writer.var(cursor.task.0);
        }
        writer.option_var(self.due.map(|due| due.0));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Retention {
            tasks_max: reader.var()?,
            bytes_max: reader.var()?,
            protected: reader.var()?,
            protected_bytes: reader.var()?,
            recent_from: Cursor::take(reader)?,
            protected_from: Cursor::take(reader)?,
            due: reader.option_var()?.map(Millis),
        })
    }
}
