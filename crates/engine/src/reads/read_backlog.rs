//! The revisions that a code's unfinished tasks need. No read here grows with the backlog.

use std::collections::BTreeMap;

use bessemer_model::{CodeId, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::read_work::{Page, each};
use crate::read_workers::revision_to_run;
use crate::tables::code::{self, CodeRow};
use crate::tables::runner::RunnerRow;
use crate::tables::task::{self, TaskRow};
use crate::tables::{number_at, read};

/// The unfinished tasks that keep one revision.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pins {
    /// Including delayed tasks.
    pub waiting: u64,
    pub running: u64,
}

/// Waiting and delayed tasks that would not start with the newest revision; 0 for a missing code.
pub fn waiting_older(view: &dyn KvRead, id: CodeId) -> Result<u64, Fault> {
    let Some(row) = code_row(view, id)? else { return Ok(0) };
    let mut count = 0;
    for (revision, pins) in pins(view, id, &row)? {
        if pins.waiting > 0 && revision_to_run(view, id, &row, revision)? < row.revision {
            count += pins.waiting;
        }
    }
    Ok(count)
}

/// The number of tasks that the code's last move took to `revision`; 0 if it had another target.
pub fn moved_to(view: &dyn KvRead, id: CodeId, revision: u32) -> Result<u64, Fault> {
    let moved = code_row(view, id)?.and_then(|row| row.moved);
    Ok(moved.filter(|moved| moved.revision == revision).map_or(0, |moved| moved.tasks))
}

/// A task's row with its code's last move applied.
pub(crate) fn current_task(view: &dyn KvRead, id: TaskId) -> Result<Option<TaskRow>, Fault> {
    let mut found = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
    if let Some(task) = found.as_mut().filter(|task| task.is_movable())
        && let Some(code) = code_row(view, task.code)?
    {
        code.apply_move(task);
    }
    Ok(found)
}

/// Whether an unfinished task has the revision, or the retry of a running one would get it.
pub(crate) fn is_needed(
    view: &dyn KvRead,
    (id, row): (CodeId, &CodeRow),
    revision: u32,
) -> Result<bool, Fault> {
    if row.moved.is_some_and(|moved| moved.revision == revision) {
        return Ok(totals(view, id)?.keys().any(|needed| *needed <= revision));
    }
    Ok(view.show(Table::Row, &code::needed_key(id, revision), &mut |_| ())?)
}

/// By revision. The project's running tasks are read only if the counters leave it open which
/// revisions they have, so its slots bound the work.
pub(crate) fn pins(
    view: &dyn KvRead,
    id: CodeId,
    row: &CodeRow,
) -> Result<BTreeMap<u32, Pins>, Fault> {
    let totals = totals(view, id)?;
    let (mut running, open): (BTreeMap<u32, u64>, BTreeMap<u32, u64>) =
        totals.iter().partition(|(revision, _)| {
            row.waiting + row.delayed == 0 || row.revision_for(**revision) > **revision
        });
    let unplaced = row.running.saturating_sub(running.values().sum());
    if open.len() > 1 && unplaced > 0 {
        running = running_by_revision(view, id, row.project)?;
    } else {
        running.extend(open.into_keys().map(|revision| (revision, unplaced)));
    }
    let split = |(revision, total): (u32, u64)| {
        let running = running.get(&revision).copied().unwrap_or(0);
        (revision, Pins { waiting: total.saturating_sub(running), running })
    };
    Ok(totals.into_iter().map(split).collect())
}

fn code_row(view: &dyn KvRead, id: CodeId) -> Result<Option<CodeRow>, Fault> {
    read(view, Table::Row, &code::key(id), CodeRow::decode)
}

/// At most one entry per kept revision.
fn totals(view: &dyn KvRead, id: CodeId) -> Result<BTreeMap<u32, u64>, Fault> {
    let mut found = Vec::new();
    each(view, Table::Row, &code::needed(id), &Page::first(usize::MAX), &mut |key, value| {
        found.push(code::revision_at(key).and_then(|number| Ok((number, number_at(value, 0)?))));
    })?;
    found.into_iter().collect()
}

fn running_by_revision(
    view: &dyn KvRead,
    id: CodeId,
    project: u64,
) -> Result<BTreeMap<u32, u64>, Fault> {
    let (all, mut runners, mut tasks) = (Page::first(usize::MAX), Vec::new(), Vec::new());
    each(view, Table::Row, b"N", &all, &mut |key, value| {
        let has_tasks = RunnerRow::decode(value).map(|row| row.tasks.contains_key(&project));
        runners.push((RunnerId::new(String::from_utf8_lossy(&key[1..])), has_tasks));
    })?;
    for (runner, has_tasks) in runners {
        if has_tasks? {
            let held = task::held(&runner);
            each(view, Table::Index, &held, &all, &mut |key, _| {
                tasks.push(number_at(key, held.len()));
            })?;
        }
    }
    let mut counts = BTreeMap::new();
    for number in tasks {
        let found = read(view, Table::Row, &task::key(TaskId(number?)), TaskRow::decode)?;
        if let Some(task) = found.filter(|task| task.code == id) {
            *counts.entry(task.revision).or_default() += 1;
        }
    }
    Ok(counts)
}
