//! Reads for searches of tasks: by end time, and of payloads.

use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use bessemer_model::{Millis, ProjectId, TaskId};
use bessemer_seam::kv::{EachPair, KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::tables::function_history::{self, Kind};
use crate::tables::history::{Cursor, List};
use crate::tables::read;
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::task::input;

/// The project's tasks that ended within `times`, by descending id; `None` if there are more than
/// `count_max`. Reads only the history's index.
pub fn ended_within(
    view: &dyn KvRead,
    project: &ProjectId,
    times: &RangeInclusive<Millis>,
    count_max: usize,
) -> Result<Option<Vec<TaskId>>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Some(Vec::new())) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    let mut retention = usage.unwrap_or_default().retention;
    let first = Cursor { ended_at: *times.start(), task: TaskId(0) };
    let end = Cursor { ended_at: *times.end(), task: TaskId(u64::MAX) };
    let mut ids = Vec::new();
    let older = [List::Recent, List::Protected].map(|list| {
        (list.key(project, first.max(*retention.cursor(list))), list.key(project, end))
    });
    let (mut ranges, functions) = (older.to_vec(), function_history::all(view, project)?);
    if functions.len() == function_history::READ_MAX {
        return Ok(None);
    }
    for (code, row) in functions {
        for kind in Kind::ALL.into_iter().filter(|kind| row.list(*kind).tasks > 0) {
            let entry = |at| function_history::entry(project, code, kind, at);
            ranges.push((entry(first.max(row.list(kind).from)), entry(end)));
        }
    }
    for (from, to) in ranges {
        view.scan(Table::Index, &from, &to, &mut |key, _| {
            ids.push(Cursor::of(key).map(|at| at.task));
            if ids.len() > count_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if ids.len() > count_max {
            return Ok(None);
        }
    }
    let mut ids = ids.into_iter().collect::<Result<Vec<TaskId>, Fault>>()?;
    ids.sort_unstable_by(|left, right| right.cmp(left));
    Ok(Some(ids))
}

/// What a reader of a task may see of its input. Headers and attributes can hold signatures, so
/// they are left out.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Payloads {
    /// The payload, or the body of each message of a batch.
    pub bodies: Vec<Vec<u8>>,
    /// The size of the whole input.
    pub bytes_read: usize,
}

/// Empty if the task is missing. The input does not enter the store's cache.
pub fn payloads(view: &dyn KvRead, id: TaskId) -> Result<Payloads, Fault> {
    let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
    let Some(row) = row.filter(|row| row.payload_bytes > 0) else { return Ok(Payloads::default()) };
    let input = input::read(&Uncached(view), id, &row)?.unwrap_or_default();
    let bodies = match input.batch {
        Some(batch) if input.payload.is_empty() => {
            batch.messages.into_iter().filter_map(|message| message.body).collect()
        }
        Some(_) | None => vec![input.payload],
    };
    Ok(Payloads { bodies, bytes_read: row.payload_bytes as usize })
}

struct Uncached<'a>(&'a dyn KvRead);

impl KvRead for Uncached<'_> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut found = None;
        self.scan(table, key, &[key, &[0]].concat(), &mut |_, value| {
            found = Some(value.to_vec());
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        self.0.scan_uncached(table, from, to, each)
    }
}
