//! Lookups of a queue, of its first ready messages, and of those that could become tasks now.

use std::ops::ControlFlow;

use bessemer_model::work::{Batching, Priority, Requirements, Resources, Sharing};
use bessemer_model::{CodeId, Millis, PoolName, Position, ProjectId, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::list;
use crate::pool::lookup::admits;
use crate::project::lookup::find_project;
use crate::queue::placement::Next;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::message::{self, MessageRow};
use crate::tables::prefixes::index;
use crate::tables::project::{self, ProjectRow};
use crate::tables::queue::{self, QueueRow, StoreOwner};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, number_at, read};
use crate::task::lookup::Competitor;
use crate::task::lookup::turns::unkeyed_ahead;

/// A queue whose next messages could become tasks, as far as its code says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadyQueue {
    pub project: ProjectId,
    pub queue: QueueName,
    pub code: CodeId,
    pub competitor: Competitor,
    /// Tasks of the code that may begin beside those that run; `None` for any number.
    pub room: Option<u64>,
    pub pool: PoolName,
    /// What each of its tasks requests.
    pub resources: Resources,
    pub priority: Priority,
    /// Of the code's newest revision.
    pub requirements: Requirements,
    pub sharing: Option<Sharing>,
    /// Messages that can be reserved, as far as they were counted; at least one.
    pub ready: usize,
    /// How many of them may start before a key of the code has its turn; `None` for all.
    pub ahead_of_keys: Option<usize>,
    /// When the first of them was posted, about: from when it is to expire. Wrong for one with an expiration of
    /// its own.
    pub since: Millis,
    /// Set if the code takes batches. `ready` then counts full batches, or one that is not full.
    pub window: Option<QueueWindow>,
}

/// The next batch of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueWindow {
    batching: Batching,
    messages: u64,
    /// Since when its first message has been ready.
    since: Millis,
}

impl ReadyQueue {
    /// Until when its messages wait for their batch to fill; `None` if they may start at `now`.
    pub fn fills_until(&self, now: Millis) -> Option<Millis> {
        let QueueWindow { batching, messages, since } = self.window.filter(|it| it.since <= now)?;
        batching.fills_until(messages, since, now)
    }
}

pub(crate) fn find_queue(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Option<QueueRow>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(None) };
    read(view, Table::Row, &queue::key(project.number, queue), QueueRow::decode)
}

/// The message that an index of the queue names.
pub(crate) fn indexed(
    view: &dyn KvRead,
    queue: &QueueRow,
    position: Position,
) -> Result<MessageRow, Fault> {
    let key = message::key(queue.store, position);
    read(view, Table::Row, &key, MessageRow::decode)?
        .ok_or_else(|| Fault::corrupt("an index names a missing message", key))
}

/// The first `limit` ready messages with the default priority.
pub(crate) fn plain_ready(
    view: &dyn KvRead,
    queue: &QueueRow,
    limit: usize,
) -> Result<Vec<Position>, Fault> {
    let count_max = queue.unsent() - queue.flow.sorted_ready();
    let limit = limit.min(usize::try_from(count_max).unwrap_or(usize::MAX));
    let from = message::ready_key(queue.store, queue.ready_from);
    let pairs = list(
        view,
        Table::Index,
        &from,
        &message::store_end(index::READY_MESSAGE, queue.store),
        limit,
    )?;
    pairs.iter().map(|(key, _)| number_at(key, 9).map(Position)).collect()
}

/// How many messages are ready, counted up to `limit`, and the first of them.
pub(crate) fn ready_front(
    view: &dyn KvRead,
    queue: &QueueRow,
    limit: usize,
) -> Result<(usize, Option<Position>), Fault> {
    let sorted = usize::try_from(queue.flow.sorted_ready()).unwrap_or(usize::MAX);
    let plain = plain_ready(view, queue, limit)?;
    let first = Next::new(view, queue, plain.first().copied())?.best;
    Ok((sorted.saturating_add(plain.len()).min(limit), first.map(|entry| entry.position)))
}

/// Queues with a worker in their order, at most `queues_max` after the place `from`, which is empty for the
/// first. Of each, up to `messages_max` messages are counted; those that have nothing to do are left out.
/// Gives also the place to go on from; empty after the last.
pub fn ready_queues(
    view: &dyn KvRead,
    from: &[u8],
    queues_max: usize,
    messages_max: usize,
) -> Result<(Vec<ReadyQueue>, Vec<u8>), Fault> {
    let first = from.max(index::TRIGGER_QUEUE.bytes());
    let mut keys: Vec<Vec<u8>> = Vec::new();
    view.scan(Table::Index, first, &end_of(index::TRIGGER_QUEUE.bytes()), &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() == queues_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let next = match keys.last() {
        Some(last) if keys.len() == queues_max => [last.as_slice(), &[0]].concat(),
        Some(_) | None => Vec::new(),
    };
    let mut queues = Vec::new();
    for key in keys {
        queues.extend(ready_queue(view, &key, messages_max)?);
    }
    Ok((queues, next))
}

/// The project number, name and row of the queue that `key` lists as having a worker.
pub(crate) fn worker_queue(
    view: &dyn KvRead,
    key: &[u8],
) -> Result<(u64, QueueName, QueueRow), Fault> {
    let missing = || Fault::corrupt("a queue with a worker is missing", key);
    let number = number_at(key, 1)?;
    let name = QueueName::new(std::str::from_utf8(&key[9..]).map_err(|_| missing())?);
    let row = read(view, Table::Row, &queue::key(number, &name), QueueRow::decode)?;
    Ok((number, name, row.ok_or_else(missing)?))
}

/// `None` while no task of it could begin, whatever slots there are.
fn ready_queue(
    view: &dyn KvRead,
    key: &[u8],
    messages_max: usize,
) -> Result<Option<ReadyQueue>, Fault> {
    let missing = || Fault::corrupt("a queue with a worker is missing", key);
    let (number, name, row) = worker_queue(view, key)?;
    let worker = row.settings.worker.as_ref().ok_or_else(missing)?;
    if row.is_paused() {
        return Ok(None);
    }
    let (ready, Some(first)) = ready_front(view, &row, messages_max)? else { return Ok(None) };
    let first = indexed(view, &row, first)?;
    let since = match first.details.waits_since() {
        Some(since) if first.expires_at == Millis::NEVER => since.0,
        _ => first.expires_at.0.saturating_sub(row.settings.message_expiration.0),
    };

    let Some(id) = view.get(Table::Row, &code::name_key(number, &worker.task.code))? else {
        return Ok(None);
    };
    let id = CodeId(number_at(&id, 0)?);
    let of = read(view, Table::Row, &code::key(id), CodeRow::decode)?.ok_or_else(missing)?;
    let Some(project) = live_project(view, &row)?.filter(|_| of.has_room()) else {
        return Ok(None);
    };
    let key = code::revision_key(id, of.revision);
    let revision = read(view, Table::Row, &key, RevisionRow::decode)?.ok_or_else(missing)?;
    let usage = read(view, Table::Row, &usage::key(number), WorkUsage::decode)?.unwrap_or_default();
    if usage.tasks >= usage.limits().tasks_max || !usage.may_start() {
        return Ok(None);
    }
    let mut requirements = Requirements::of(&revision.settings);
    // A runner that returns no results could not report the messages that failed.
    requirements.newer_setting = requirements.newer_setting.or(worker.batch.map(|_| "batch"));
    let pool = revision.settings.scheduling.defaults.pool_for(worker.task.pool.clone());
    if !admits(view, &pool, number)? {
        return Ok(None);
    }
    let priority = worker.task.priority.unwrap_or(revision.settings.scheduling.priority);
    let ahead_of_keys = unkeyed_ahead(view, id, &of.flow, priority, &pool)?;
    let (mut ready, mut window) = (ready, None);
    if let Some(batching) = revision.settings.scheduling.batching() {
        let size = worker.batch_size(&revision.settings.scheduling).unwrap_or(1);
        let batches_max = messages_max.min(of.room().map_or(usize::MAX, |room| room as usize));
        let (messages, _) = ready_front(view, &row, batches_max * size as usize)?;
        let since = first.details.waits_since().unwrap_or(Millis(since));
        let batching = Batching { size, ..batching };
        window = Some(QueueWindow { batching, messages: messages as u64, since });
        ready = (messages / size as usize).max(1);
    }
    Ok(Some(ReadyQueue {
        project,
        queue: name,
        code: id,
        competitor: Competitor::new(number, &usage),
        room: of.room(),
        sharing: Sharing::of(number, (id, of.revision), &revision.settings, &pool),
        pool,
        resources: revision.settings.program.resources(),
        priority,
        requirements,
        ready,
        ahead_of_keys,
        since: Millis(since),
        window,
    }))
}

/// Whose queue it is; `None` when the project has ended, and its queues are not swept yet.
fn live_project(view: &dyn KvRead, row: &QueueRow) -> Result<Option<ProjectId>, Fault> {
    let owner = read(view, Table::Row, &queue::store_key(row.store), StoreOwner::decode)?;
    let Some(owner) = owner else { return Ok(None) };
    let known = read(view, Table::Row, &project::key(&owner.project), ProjectRow::decode)?;
    Ok(known.filter(|known| known.number == owner.number).map(|_| owner.project))
}
