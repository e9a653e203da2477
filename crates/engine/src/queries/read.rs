//! Reads over a frozen view: what users ask without changing anything.
//!
//! Not here: how fresh the view is; who may read. A read never writes and never fails a user's
//! request but for a missing noun; a `Fault` stops the replica.
//! Time is the log time the view was committed at.

use bessemer_model::limits::RESERVE_BYTES_MAX;
use bessemer_model::notify::OUTBOX;
use bessemer_model::{
    MessageId, Metadata, Outcome, Position, ProjectId, QueueName, QueueSettings, Quota, Rejection,
    TaskId, TokenId, TokenRecord, Usage, WorkOutcome,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
pub use crate::group::lookup::{GroupInfo, derived_secret, group};
use crate::paging::{list, page};
use crate::project::lookup::find_project;
use crate::queries::read_messages::{MessageStatus, ready_positions};
use crate::queue::content;
use crate::queue::lookup::{find_queue, indexed, ready_front};
use crate::state::core::{self, Core};
use crate::state::{body, find_message};
use crate::tables::message::{self, MessageRow};
use crate::tables::prefixes::row;
use crate::tables::project::{self, ProjectRow, TokenOwner};
use crate::tables::queue::{self, QueueRow};
use crate::tables::retry::{self, RetryRow};
use crate::tables::{number_key, read};

/// A queue as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueInfo {
    pub settings: QueueSettings,
    /// Messages in the queue now, reserved, delayed and buried ones included.
    pub size: u64,
    /// Messages that ever came in.
    pub total: u64,
    /// Of a push queue: the messages that have unfinished deliveries.
    pub reserved: u64,
    pub delayed: u64,
    /// Bytes of the bodies of the messages in the queue.
    pub bytes: u64,
    pub buried: u64,
    /// Messages that can be reserved and whose priority is below the default.
    pub urgent: u64,
    /// Messages that were acknowledged or deleted since the queue was created.
    pub acked: u64,
    /// Pause and resume commands since the queue was created.
    pub pauses: u64,
}

impl QueueInfo {
    pub(crate) fn new(row: QueueRow) -> QueueInfo {
        QueueInfo {
            size: row.size - row.push.failed,
            total: row.total,
            reserved: row.reserved,
            delayed: row.delayed,
            bytes: row.bytes,
            buried: row.flow.buried.count,
            urgent: row.flow.urgent,
            acked: row.counters.totals.acked,
            pauses: row.flow.pauses,
            settings: row.settings,
        }
    }

    /// Includes messages behind an older one of their ordering key, and ignores a pause.
    pub fn ready(&self) -> u64 {
        self.size - self.reserved - self.delayed - self.buried
    }
}

/// A message as it is; looking at it changes nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageView {
    pub id: MessageId,
    pub body: Vec<u8>,
    pub reserved_count: u32,
    pub metadata: Metadata,
    pub status: MessageStatus,
}

/// A project as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectInfo {
    pub id: ProjectId,
    pub name: Box<str>,
    pub quota: Quota,
    pub usage: Usage,
}

/// The queue, or `None` when queue or project is missing.
pub fn queue_info(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Option<QueueInfo>, Fault> {
    Ok(find_queue(view, project, queue)?.map(QueueInfo::new))
}

/// Up to `per_page` names of queues that begin with `prefix`, ascending by bytes, strictly greater
/// than `previous`. Empty `previous` and `prefix` leave out nothing; a missing project has none.
pub fn list_queues(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    prefix: &str,
    per_page: u32,
) -> Result<Vec<QueueName>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(Vec::new()) };
    let start = queue::prefix(project.number);
    let keys = page(view, &start, previous, prefix, per_page)?;
    keys.iter().map(|(key, _)| text_after(key, start.len()).map(QueueName::new)).collect()
}

/// The message, whatever its state.
/// Rejects: `ProjectMissing`, `QueueMissing`, `MessageMissing`.
pub fn get_message(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    id: MessageId,
) -> Result<Result<MessageView, Rejection>, Fault> {
    let row = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    match find_message(view, row.store, id)? {
        Some((_, found)) => message_view(view, &row, &found).map(Ok),
        None => Ok(Err(Rejection::MessageMissing { message: id })),
    }
}

/// Up to `n` ready messages in the order of reserve, even while the queue is paused: fewer when
/// their bodies would be more than `RESERVE_BYTES_MAX`.
/// Of a push queue, the oldest that are not finished.
/// Rejects: `ProjectMissing`, `QueueMissing`.
pub fn peek(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    n: u32,
) -> Result<Result<Vec<MessageView>, Rejection>, Fault> {
    let row = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let (mut messages, mut bytes_left) = (Vec::new(), RESERVE_BYTES_MAX);
    let peek = if row.settings.push.is_some() { unfinished } else { ready };
    for found in peek(view, &row, n as usize)? {
        match bytes_left.checked_sub(found.delivered_bytes()) {
            Some(left) => bytes_left = left,
            None => break,
        }
        messages.push(message_view(view, &row, &found)?);
    }
    Ok(Ok(messages))
}

fn ready(view: &dyn KvRead, queue: &QueueRow, n: usize) -> Result<Vec<MessageRow>, Fault> {
    ready_positions(view, queue, n)?.into_iter().map(|at| indexed(view, queue, at)).collect()
}

/// Skips failed messages, but no more than `PEEK_SKIPS_MAX`.
fn unfinished(view: &dyn KvRead, queue: &QueueRow, n: usize) -> Result<Vec<MessageRow>, Fault> {
    const PEEK_SKIPS_MAX: u64 = 10_000;
    let (from, to) =
        (message::key(queue.store, Position(0)), message::store_end(row::MESSAGE, queue.store));
    let limit = n + queue.push.failed.min(PEEK_SKIPS_MAX) as usize;
    let rows = list(view, Table::Row, &from, &to, limit)?;
    let mut rows =
        rows.iter().map(|(_, value)| MessageRow::decode(value)).collect::<Result<Vec<_>, _>>()?;
    rows.retain(|row| row.state != message::MessageState::Failed);
    rows.truncate(n);
    Ok(rows)
}

/// How many messages could be reserved now, counted up to `count_max`: none while the queue is
/// paused. Reads no message.
/// Rejects: `ProjectMissing`, `QueueMissing`.
pub fn count_ready(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    count_max: usize,
) -> Result<Result<usize, Rejection>, Fault> {
    match queue_or_rejection(view, project, queue)? {
        // Most who ask wait at an empty queue.
        Ok(row) => match count_max.min(ready_or_parked(&row)) {
            0 => Ok(Ok(0)),
            count_max => Ok(Ok(ready_front(view, &row, count_max)?.0)),
        },
        Err(rejection) => Ok(Err(rejection)),
    }
}

/// No more messages than these could be reserved now. Reads no index: those that wait for an older one of
/// their ordering key are counted, too.
/// Rejects: `ProjectMissing`, `QueueMissing`.
pub fn count_ready_at_most(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<usize, Rejection>, Fault> {
    Ok(queue_or_rejection(view, project, queue)?.map(|row| ready_or_parked(&row)))
}

fn ready_or_parked(row: &QueueRow) -> usize {
    usize::try_from(row.reservable_max()).unwrap_or(usize::MAX)
}

/// The project, or `None`.
pub fn project(view: &dyn KvRead, id: &ProjectId) -> Result<Option<ProjectInfo>, Fault> {
    Ok(find_project(view, id)?.map(|row| info(id.clone(), row)))
}

/// Up to `per_page` projects by ascending id, strictly greater than `previous`. Omits the outbox.
pub fn list_projects(
    view: &dyn KvRead,
    previous: &str,
    per_page: u32,
) -> Result<Vec<ProjectInfo>, Fault> {
    let rows = page(view, row::PROJECT.bytes(), previous, "", per_page.saturating_add(1))?;
    rows.iter()
        .filter(|(key, _)| key[1..] != *OUTBOX.as_bytes())
        .take(per_page as usize)
        .map(|(key, value)| {
            let id = ProjectId::new(text_after(key, 1)?);
            Ok(info(id, ProjectRow::decode(value)?))
        })
        .collect()
}

/// The token of a live project, or `None`. Expired ones are given, too: see `expires_at`.
pub fn token(
    view: &dyn KvRead,
    project: &ProjectId,
    id: &TokenId,
) -> Result<Option<TokenRecord>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(None) };
    read(view, Table::Row, &project::token_key(project.number, id), project::decode_token)
}

/// The token and the live project it belongs to, or `None`. Expired ones are given, too.
pub fn find_token(
    view: &dyn KvRead,
    id: &TokenId,
) -> Result<Option<(ProjectId, TokenRecord)>, Fault> {
    let key = project::owner_key(id);
    let Some(owner) = read(view, Table::Row, &key, TokenOwner::decode)? else { return Ok(None) };
    match find_project(view, &owner.project)? {
        Some(project) if project.number == owner.number => {}
        // The project has ended; its tokens follow with the next sweeps.
        Some(_) | None => return Ok(None),
    }
    let key = project::token_key(owner.number, id);
    let record = read(view, Table::Row, &key, project::decode_token)?
        .ok_or_else(|| Fault::corrupt("a token's owner has no such token", key))?;
    Ok(Some((owner.project, record)))
}

/// Up to `per_page` tokens of the project by ascending id, strictly greater than `previous`;
/// `None` when the project is missing.
pub fn list_tokens(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    per_page: u32,
) -> Result<Option<Vec<TokenRecord>>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(None) };
    let rows = page(view, &number_key(row::PROJECT_TOKEN, project.number), previous, "", per_page)?;
    let tokens: Result<Vec<TokenRecord>, _> =
        rows.iter().map(|(_, value)| project::decode_token(value)).collect();
    Ok(Some(tokens?))
}

/// Whether the outcome of a request with this retry key is kept: sent again, it is repeated.
pub fn retry_key_known(view: &dyn KvRead, project: &ProjectId, key: &str) -> Result<bool, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(false) };
    Ok(view.get(Table::Row, &retry::key(project.number, key))?.is_some())
}

/// The task that the request with this idempotency key has submitted, while the key is kept.
pub fn submitted_under(
    view: &dyn KvRead,
    project: &ProjectId,
    key: &str,
) -> Result<Option<TaskId>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(None) };
    let row = read(view, Table::Row, &retry::key(project.number, key), RetryRow::decode)?;
    Ok(match row.map(|row| row.outcome) {
        Some(Outcome::Work(WorkOutcome::Submitted { ids })) => ids.first().copied(),
        Some(_) | None => None,
    })
}

/// Above the position of every message.
pub(crate) fn next_position(view: &dyn KvRead) -> Result<Position, Fault> {
    let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
    Ok(Position(core.next_sequence))
}

fn info(id: ProjectId, row: ProjectRow) -> ProjectInfo {
    ProjectInfo { id, name: (&*row.name).into(), quota: row.quota, usage: row.usage }
}

pub(crate) fn queue_or_rejection(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<QueueRow, Rejection>, Fault> {
    let Some(row) = find_project(view, project)? else {
        return Ok(Err(Rejection::ProjectMissing { project: project.clone() }));
    };
    match read(view, Table::Row, &queue::key(row.number, queue), QueueRow::decode)? {
        Some(row) => Ok(Ok(row)),
        None => Ok(Err(Rejection::QueueMissing { queue: queue.clone() })),
    }
}

pub(crate) fn message_view(
    view: &dyn KvRead,
    queue: &QueueRow,
    row: &MessageRow,
) -> Result<MessageView, Fault> {
    let body = body(view, row.id)?;
    Ok(MessageView {
        id: row.id,
        body,
        reserved_count: row.reserved_count,
        metadata: content::metadata(view, row)?,
        status: MessageStatus::new(queue, row),
    })
}

pub(crate) fn text_after(key: &[u8], at: usize) -> Result<&str, Fault> {
    key.get(at..)
        .and_then(|rest| std::str::from_utf8(rest).ok())
        .ok_or_else(|| Fault::corrupt("a name in a key is not text", key))
}
