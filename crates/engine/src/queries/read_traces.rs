//! Reads of tasks that have a trace context.

use bessemer_model::{Millis, ProjectId, TaskId, TraceContext};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queries::read_security::project_id;
use crate::queries::read_work::{TaskView, task_view};
use crate::tables::read;
use crate::tables::task::{self, TaskRow};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedTask {
    pub project: ProjectId,
    pub trace: TraceContext,
    /// When its delay ended, or when its message was posted if this is the first delivery.
    pub waiting_since: Millis,
    pub task: TaskView,
}

/// `None` if the task is missing or has no trace context.
pub fn trace(view: &dyn KvRead, id: TaskId) -> Result<Option<TraceContext>, Fault> {
    Ok(read(view, Table::Row, &task::key(id), TaskRow::decode)?.and_then(|row| row.trace))
}

/// `None` as for `trace`, and if its project is missing.
pub fn traced_task(view: &dyn KvRead, id: TaskId) -> Result<Option<TracedTask>, Fault> {
    let Some(row) = read(view, Table::Row, &task::key(id), TaskRow::decode)? else {
        return Ok(None);
    };
    let found = project_id(view, row.project)?.zip(row.trace.clone());
    let waiting_since = row.queued_at.unwrap_or(row.first_in_line());
    let task = task_view(id, row);
    Ok(found.map(|(project, trace)| TracedTask { project, trace, waiting_since, task }))
}
