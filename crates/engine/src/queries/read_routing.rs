//! Reads of routes, of task results, and of what a redrive would move.
//!
//! Not here: how fresh the view is, and who may read.

use std::ops::ControlFlow;

use bessemer_model::limits::REDRIVE_EXAMINED_MAX;
use bessemer_model::route::Route;
use bessemer_model::work::TaskResult;
use bessemer_model::{
    DeadLetterOrigin, MessageId, Position, ProjectId, QueueName, Redriven, Rejection, TaskId,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::routing::decode_result;
use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queries::read::queue_or_rejection;
use crate::queue::lookup::{find_queue, indexed};
pub use crate::queue::moves::COPIED_BYTES_MAX;
use crate::queue::ordering;
use crate::queue::redrive::{check_origin, check_source, failed_in, is_candidate, obstacle};
use crate::state::find_message;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::queue::QueueRow;
use crate::tables::{end_of, number_at, read, route, task};

/// All routes of the project, by path and method; none if the project is missing.
pub fn routes(view: &dyn KvRead, project: &ProjectId) -> Result<Vec<Route>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let (prefix, mut routes) = (route::prefix(number), Vec::new());
    view.scan(Table::Row, &prefix, &end_of(&prefix), &mut |_, value| {
        routes.push(route::decode(value));
        ControlFlow::Continue(())
    })?;
    Ok(routes.into_iter().collect::<Result<_, _>>()?)
}

/// The number of a live project, which `read_security::secret` needs.
pub fn project_number(view: &dyn KvRead, project: &ProjectId) -> Result<Option<u64>, Fault> {
    number_of(view, project)
}

/// `None` if the task has no result. The caller checks that the task is its project's.
pub fn result(view: &dyn KvRead, id: TaskId) -> Result<Option<TaskResult>, Fault> {
    read(view, Table::Body, &task::result_key(id), decode_result)
}

/// A message that a redrive considers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    pub id: MessageId,
    pub origin: Option<Box<DeadLetterOrigin>>,
    /// The given target, or else its source queue. `None` if there is neither.
    pub target: Option<QueueName>,
    /// What `Redrive` would result in now; `TargetMissing` without a target.
    pub expected: Redriven,
    /// The size of the original that moving it may copy.
    pub copied_bytes: u64,
}

/// Which messages a redrive considers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Selection<'a> {
    /// At most `REDRIVE_COUNT_MAX`; the caller checks that.
    Ids(&'a [MessageId]),
    /// Up to `count` messages, oldest first, at positions in `from..until`. To leave out what
    /// arrives during a redrive, pass `Candidates::end` of its first page as `until` from then on.
    /// With `origin`, only that queue's dead letters among the next `REDRIVE_EXAMINED_MAX`.
    Range { from: Position, until: Position, count: usize, origin: Option<&'a QueueName> },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidates {
    pub messages: Vec<Candidate>,
    /// `from` of the next page; `None` after the last.
    pub next: Option<Position>,
    /// Above the position of every message that is in the queue now.
    pub end: Position,
    /// Messages in the queue now; of a push queue, the failed ones that it keeps.
    pub size: u64,
    /// Examined messages that are not of the selected origin.
    pub others: u64,
}

/// Needs a frozen view, not `Consensus::look`.
/// Rejects: `ProjectMissing`, `QueueMissing`, and `SettingInvalid` for a push queue whose failed
/// messages go elsewhere.
pub fn redrive_candidates(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    selection: Selection<'_>,
    to: Option<&QueueName>,
) -> Result<Result<Candidates, Rejection>, Fault> {
    let source = queue_or_rejection(view, project, queue)?;
    let source = match source.and_then(|row| check_source(queue, &row, to).map(|()| row)) {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let (mut rows, mut next, mut others, mut wanted) = (Vec::new(), None, 0, None);
    let is_push = source.settings.push.is_some();
    let size = if is_push { source.push.kept } else { source.size };
    match selection {
        Selection::Ids(ids) => {
            for id in ids {
                let row = find_message(view, source.store, *id)?.map(|(_, row)| row);
                rows.push((*id, row.filter(|row| is_candidate(&source, row))));
            }
        }
        Selection::Range { from, until, count, origin } => {
            if let Err(rejection) = check_origin(queue, &source, origin) {
                return Ok(Err(rejection));
            }
            wanted = origin;
            let rows_max = if origin.is_some() || is_push { REDRIVE_EXAMINED_MAX } else { count };
            let mut found = Vec::new();
            let (from, until) = (from.min(until), message::key(source.store, until));
            view.scan(Table::Row, &message::key(source.store, from), &until, &mut |key, value| {
                found.push((number_at(key, 9), MessageRow::decode(value)));
                if found.len() > rows_max {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            let mut copied = 0;
            for (index, (position, row)) in found.into_iter().enumerate() {
                let (position, row) = (Position(position?), row?);
                if rows.len() as u64 == size {
                    break;
                }
                if index == rows_max || rows.len() == count || copied > COPIED_BYTES_MAX {
                    next = Some(position);
                    break;
                }
                if !is_candidate(&source, &row) {
                    continue;
                }
                if origin.is_some() && row.origin() != origin {
                    others += 1;
                    continue;
                }
                copied += row.details.original_bytes.unwrap_or(0);
                rows.push((row.id, Some(row)));
            }
        }
    }
    let mut messages = Vec::new();
    for (id, row) in rows {
        let origin = row.as_ref().and_then(|row| row.details.dead_letter.clone());
        let target = to.or(row.as_ref().and_then(|row| failed_in(queue, row))).cloned();
        let found = target.as_ref().map(|name| find_queue(view, project, name)).transpose()?;
        let target_row = found.flatten();
        let copied_bytes = row.as_ref().and_then(|row| row.details.original_bytes).unwrap_or(0);
        let is_held_up =
            row.as_ref().map_or(Ok(false), |row| is_held_up(view, &source, row, wanted))?;
        let expected = row.map_or(Some(Redriven::Missing), |row| {
            obstacle(queue, &row, target.as_ref().zip(target_row.as_ref()))
        });
        let expected =
            expected.unwrap_or(if is_held_up { Redriven::Reserved } else { Redriven::Moved });
        messages.push(Candidate { id, origin, target, expected, copied_bytes });
    }
    let end = crate::read::next_position(view)?;
    Ok(Ok(Candidates { messages, next, end, size, others }))
}

/// Whether the oldest message of this one's key in a FIFO queue stays: a consumer holds it, or it
/// is not of the selected `origin`.
fn is_held_up(
    view: &dyn KvRead,
    queue: &QueueRow,
    row: &MessageRow,
    origin: Option<&QueueName>,
) -> Result<bool, Fault> {
    let key = row.ordering_key.as_ref().filter(|_| queue.settings.options.fifo && !row.is_kept());
    let head = key.map(|key| ordering::head(view, queue.store, key)).transpose()?.flatten();
    let Some(head) = head else { return Ok(false) };
    let head = indexed(view, queue, head)?;
    let is_other = origin.is_some() && head.origin() != origin;
    Ok(is_other || matches!(head.state, MessageState::Reserved { .. }))
}
