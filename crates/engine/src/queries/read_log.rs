//! Reads of tasks' logs, whole or bit by bit.
//!
//! Not here: who may read; waiting for more.

use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::text::{partial_end, partial_start};
use bessemer_model::work::TaskState;
use bessemer_model::{ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queries::read_work::task_of;
use crate::tables::log::{self, LogRow};
use crate::tables::read;
use crate::tables::task::{self, TaskRow};

/// Bytes of a task's log without a gap.
///
/// A task has one log: what its attempts wrote, one after the other. Who reads on at `next` sees all of it
/// that is kept, once and in order, also when its runner is lost and another one begins anew.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogPiece {
    /// Who wrote it, from 1; 0 before there is any attempt. A piece is of one attempt.
    pub attempt: u32,
    /// Place of the first byte in the log. Later than was asked for where something is not kept, or was
    /// skipped.
    pub from: u64,
    /// Empty when there is nothing yet, or no more.
    pub bytes: Vec<u8>,
    /// Where to read on.
    pub next: u64,
    /// The task has ended, and nothing comes after `next`.
    pub ended: bool,
}

/// The first that there is of the task's log from byte `from` on, `bytes_max` at most. `None` when the task,
/// or the project, is missing. Where the log is cut, the piece starts and ends between two characters.
pub fn log_piece(
    view: &dyn KvRead,
    project: &ProjectId,
    id: TaskId,
    from: u64,
    bytes_max: usize,
) -> Result<Option<LogPiece>, Fault> {
    let Some(row) = task_of(view, project, id)? else { return Ok(None) };
    let (id, row) = owner(view, id, row)?;
    let mut piece = piece(view, id, &row, from, bytes_max)?;
    let start = if piece.from > from { partial_start(&piece.bytes) } else { 0 };
    let end = piece.bytes.len() - if piece.ended { 0 } else { partial_end(&piece.bytes) };
    // An empty piece would mean that there is nothing more to read.
    if start < end {
        piece.bytes.truncate(end);
        piece.bytes.drain(..start);
        (piece.from, piece.next) = (piece.from + start as u64, piece.from + end as u64);
    }
    Ok(Some(piece))
}

/// The task that has the log: the first of a batch, for as long as it is kept. Its row gets the state
/// of the task `id`, whose end concludes the log.
fn owner(view: &dyn KvRead, id: TaskId, row: TaskRow) -> Result<(TaskId, TaskRow), Fault> {
    let Some(batch) = row.batch_view(id).filter(|_| row.is_follower()) else {
        return Ok((id, row));
    };
    Ok(match read(view, Table::Row, &task::key(batch.first), TaskRow::decode)? {
        Some(first) => (batch.first, TaskRow { state: row.state, ..first }),
        None => (id, row),
    })
}

fn piece(
    view: &dyn KvRead,
    id: TaskId,
    row: &TaskRow,
    from: u64,
    bytes_max: usize,
) -> Result<LogPiece, Fault> {
    let (mut from, mut bytes) = (from.max(row.log.first), Vec::new());
    let rows = row.log.rows();
    for number in log::place(from).0.max(rows.start)..rows.end {
        let kept = read(view, Table::Body, &log::key(id, number), LogRow::decode)?;
        // There is none where all of it was skipped.
        let Some(LogRow { missing, bytes: kept }) = kept else { continue };
        let (begin, at) = (log::begin(number) + u64::from(missing), from + bytes.len() as u64);
        if begin > at && !bytes.is_empty() {
            break;
        }
        let known = usize::try_from(at.saturating_sub(begin)).unwrap_or(usize::MAX);
        let Some(news) = kept.get(known..).filter(|news| !news.is_empty()) else { continue };
        if bytes.is_empty() {
            from = at.max(begin);
        }
        bytes.extend(news);
        if bytes.len() >= bytes_max {
            break;
        }
    }
    let began = row.attempts.iter().filter(|attempt| attempt.log_from <= from).count();
    if let Some(next) = row.attempts.get(began) {
        bytes.truncate(usize::try_from(next.log_from - from).unwrap_or(usize::MAX));
    }
    bytes.truncate(bytes_max);
    let next = from + bytes.len() as u64;
    let ended = matches!(row.state, TaskState::Ended(_)) && next >= row.log.next;
    Ok(LogPiece { attempt: row.suspensions().dropped + began as u32, from, bytes, next, ended })
}

/// What is kept of the newest attempt's log, or of the whole log if the task was suspended: its end,
/// up to `LOG_BYTES_MAX` bytes. Empty while there is none.
pub fn log(view: &dyn KvRead, id: TaskId) -> Result<Vec<u8>, Fault> {
    let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
    let Some(row) = row else { return Ok(Vec::new()) };
    let (id, row) = owner(view, id, row)?;
    let begin = row.log_from();
    let mut at = begin.max(row.log.next.saturating_sub(LOG_BYTES_MAX as u64));
    let mut log = Vec::new();
    while at < row.log.next {
        let LogPiece { bytes, next, .. } = piece(view, id, &row, at, LOG_BYTES_MAX)?;
        if bytes.is_empty() {
            return Err(Fault::corrupt("the end of a log is missing", id.0.to_be_bytes()));
        }
        log.extend(bytes);
        at = next;
    }
    if row.log.next - log.len() as u64 > begin {
        log.drain(..partial_start(&log));
    }
    Ok(log)
}
