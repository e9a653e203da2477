//! The revisions that a code's unfinished tasks need. No read here grows with the backlog.

use bessemer_model::{CodeId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::{pins, revision_to_run};
use crate::fault::Fault;
use crate::tables::code::{self, CodeRow};
use crate::tables::read;
use crate::tables::task::{self, TaskRow};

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

fn code_row(view: &dyn KvRead, id: CodeId) -> Result<Option<CodeRow>, Fault> {
    read(view, Table::Row, &code::key(id), CodeRow::decode)
}
