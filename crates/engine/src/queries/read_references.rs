//! Reads of references. `project` is the number that `project_number` returns.

use std::ops::ControlFlow;

use bessemer_model::work::reference::{READ_BYTES_MAX, READ_COUNT_MAX};
use bessemer_model::{Millis, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queries::read_backlog::current_task;
use crate::queries::read_work::{TaskView, task_view};
use crate::reference::lookup::stored;
pub use crate::reference::lookup::usage;
use crate::tables::end_of;
use crate::tables::reference::{self as keys, Link, POSITION_BYTES};
pub use crate::tables::reference::{ReferenceUsage, Size};

/// A reference without its value. The default is an unknown one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReferenceView {
    /// From 1; rises with each change.
    pub version: u64,
    /// Its value is final, its newest task has ended, or it is cancelled and has no task.
    pub is_settled: bool,
    pub is_final: bool,
    /// Also if another submit of the same unique value runs instead of its task.
    pub is_cancelled: bool,
    pub value_bytes: Option<u32>,
    /// The task that it named when the value was written.
    pub value_task: Option<TaskId>,
    pub parts: u32,
    /// Its newest task, until that leaves the history.
    pub task: Option<TaskView>,
    /// `None` while its task is unfinished, and if it has nothing but a task.
    pub expires_at: Option<Millis>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartsPage {
    /// Names and values, by ascending name.
    pub parts: Vec<(Box<str>, Vec<u8>)>,
    /// The last name, if more follow.
    pub next: Option<Box<str>>,
}

/// As in `Effect::ReferenceChanged`; `None` if the project is missing.
pub fn project_number(view: &dyn KvRead, project: &ProjectId) -> Result<Option<u64>, Fault> {
    number_of(view, project)
}

pub fn reference(view: &dyn KvRead, project: u64, name: &str) -> Result<ReferenceView, Fault> {
    let row = stored(view, project, name)?;
    let task = match row.link.task() {
        Some(id) => current_task(view, id)?.map(|it| task_view(id, it)),
        None => None,
    };
    Ok(ReferenceView {
        version: row.version,
        is_settled: row.is_final || row.link.has_ended() || (row.is_cancelled && task.is_none()),
        is_final: row.is_final,
        is_cancelled: row.is_cancelled || row.link == Link::Superseded,
        value_bytes: row.value_bytes,
        value_task: row.value_task,
        parts: row.parts,
        task,
        expires_at: row.expires_at(),
    })
}

pub fn value(view: &dyn KvRead, project: u64, name: &str) -> Result<Option<Vec<u8>>, Fault> {
    let row = stored(view, project, name)?;
    if row.value_bytes.is_none() {
        return Ok(None);
    }
    Ok(view.get(Table::Body, &keys::value_key(row.number))?)
}

/// Up to `count` parts after the name `previous`, within `READ_COUNT_MAX` and `READ_BYTES_MAX`.
pub fn parts(
    view: &dyn KvRead,
    project: u64,
    name: &str,
    previous: Option<&str>,
    count: usize,
) -> Result<PartsPage, Fault> {
    let (row, mut page) = (stored(view, project, name)?, PartsPage::default());
    if row.parts == 0 {
        return Ok(page);
    }
    let (prefix, mut bytes) = (keys::part_key(row.number, ""), 0);
    let from = [keys::part_key(row.number, previous.unwrap_or_default()), vec![0]].concat();
    view.scan(Table::Body, &from, &end_of(&prefix), &mut |key, value| {
        bytes += key.len() + value.len();
        if page.parts.len() == count.clamp(1, READ_COUNT_MAX) || bytes > READ_BYTES_MAX {
            page.next = page.parts.last().map(|(part, _)| part.clone());
            return ControlFlow::Break(());
        }
        let part = String::from_utf8_lossy(&key[prefix.len()..]);
        page.parts.push((part.into(), value.get(POSITION_BYTES..).unwrap_or_default().to_vec()));
        ControlFlow::Continue(())
    })?;
    Ok(page)
}
