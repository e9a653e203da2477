//! Reads of single messages by state or by sequence number, and of the order of ready messages.
//!
//! Not here: how fresh the view is, and who may read. Times are log time.

use bessemer_model::{
    MessageCounts, MessageId, Millis, OrderingKey, Position, Priority, ProjectId, QueueName,
    Rejection, StoreId,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::group::lookup::group;
use crate::paging::{list, page};
use crate::project::lookup::find_project;
use crate::queries::read::{MessageView, QueueInfo, message_view, queue_or_rejection, text_after};
use crate::queue::lookup::{find_queue, indexed, plain_ready};
use crate::queue::placement::Next;
use crate::queue::reservation::timeout_of;
use crate::queue::rotation::Rank;
use crate::state::find_message;
use crate::tables::flow::{CURSORS_MAX, Entry, Sorted};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::queue::{self, QueueRow};
use crate::tables::read;
use crate::tables::timer::{self, Timer};

/// Bytes of bodies on one page of buried messages, unless it has a single one.
pub const BURIED_PAGE_BYTES_MAX: u64 = 1 << 20;

/// Timers that `may_have_timer` reads.
const TIMERS_READ_MAX: usize = 256;

/// The state of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    Ready,
    /// It waits for an older message of its ordering key. Queues count it as ready.
    Blocked,
    Delayed {
        until: Millis,
    },
    /// `until` is `None` while a task holds it, or while it is being pushed.
    Reserved {
        until: Option<Millis>,
    },
    Buried,
    /// Its push failed. It waits for a redrive, of its queue or of the error queue with its report.
    Failed,
}

/// All that is known of a message without reading its content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageStatus {
    pub id: MessageId,
    pub stage: Stage,
    pub priority: Priority,
    pub ordering_key: Option<OrderingKey>,
    /// `None` for a message that was posted at cluster version 1.
    pub posted_at: Option<Millis>,
    /// `None` if it never expires, and while it is buried.
    pub expires_at: Option<Millis>,
    /// Its own reservation timeout, if it was posted with one.
    pub time_to_run: Option<Millis>,
    /// How long a reservation lasts by default: `time_to_run`, or else the queue's timeout.
    pub timeout: Millis,
    /// The delay of its post or of its last release.
    pub delay: Millis,
    pub reserved_count: u32,
    pub counts: MessageCounts,
}

impl MessageStatus {
    pub(crate) fn new(queue: &QueueRow, row: &MessageRow) -> MessageStatus {
        let stage = match row.state {
            MessageState::Ready => Stage::Ready,
            MessageState::Parked => Stage::Blocked,
            MessageState::Delayed { until } => Stage::Delayed { until },
            MessageState::Reserved { until, .. } => Stage::Reserved { until },
            MessageState::Pushing { .. } => Stage::Reserved { until: None },
            MessageState::Buried { .. } => Stage::Buried,
            MessageState::Failed => Stage::Failed,
        };
        let details = &row.details;
        MessageStatus {
            id: row.id,
            stage,
            priority: details.priority,
            ordering_key: row.ordering_key.clone(),
            posted_at: details.posted_at,
            expires_at: Some(row.expires_at)
                .filter(|at| *at != Millis::NEVER && stage != Stage::Buried),
            time_to_run: details.time_to_run,
            timeout: timeout_of(&queue.settings, row, None),
            delay: details.delay,
            reserved_count: row.reserved_count,
            counts: details.counts,
        }
    }

    /// Until its delay or its reservation ends; 0 in any other state.
    pub fn time_left(&self, now: Millis) -> Millis {
        match self.stage {
            Stage::Delayed { until } | Stage::Reserved { until: Some(until) } => {
                Millis(until.0.saturating_sub(now.0))
            }
            _ => Millis::ZERO,
        }
    }
}

/// Which message `peek_next` returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Peek {
    /// The next to be reserved, even while the queue is paused.
    Ready,
    /// The next to come due, among those that were delayed at cluster version 2.
    Delayed,
    /// The next to be kicked.
    Buried,
}

/// Needs a frozen view. Rejects: `ProjectMissing`, `QueueMissing`.
pub fn peek_next(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    which: Peek,
) -> Result<Result<Option<MessageView>, Rejection>, Fault> {
    let queue = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let entry = match which {
        Peek::Ready => first_ready(view, &queue)?,
        Peek::Delayed => queue.flow.delayed.first,
        Peek::Buried => queue.flow.buried.first,
    };
    let Some(entry) = entry else { return Ok(Ok(None)) };
    let row = indexed(view, &queue, entry.position)?;
    Ok(Ok(Some(message_view(view, &queue, &row)?)))
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BuriedPage {
    pub messages: Vec<MessageView>,
    /// `from` of the next page; `None` after the last.
    pub next: Option<u64>,
}

/// Up to `count` buried messages in burial order, within `BURIED_PAGE_BYTES_MAX`. `from` is 0 for
/// the first page. Needs a frozen view. Rejects: `ProjectMissing`, `QueueMissing`.
pub fn buried(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    from: u64,
    count: u32,
) -> Result<Result<BuriedPage, Rejection>, Fault> {
    let queue = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let (index, range) = ((queue.store, Sorted::Burial), (Entry::start_of(from), Entry::END));
    let (mut messages, mut bytes) = (Vec::new(), 0);
    for entry in queue.flow.scan(view, index, range, count as usize + 1)? {
        let row = indexed(view, &queue, entry.position)?;
        bytes += row.delivered_bytes();
        let is_too_large = bytes > BURIED_PAGE_BYTES_MAX && !messages.is_empty();
        if is_too_large || messages.len() == count as usize {
            return Ok(Ok(BuriedPage { messages, next: Some(entry.order) }));
        }
        messages.push(message_view(view, &queue, &row)?);
    }
    Ok(Ok(BuriedPage { messages, next: None }))
}

/// The message if it is in this queue; `None` also if project or queue is missing. Reads no body.
pub fn status(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    id: MessageId,
) -> Result<Option<MessageStatus>, Fault> {
    let Some(queue) = find_queue(view, project, queue)? else { return Ok(None) };
    status_in(view, &queue, id)
}

fn status_in(
    view: &dyn KvRead,
    queue: &QueueRow,
    id: MessageId,
) -> Result<Option<MessageStatus>, Fault> {
    if queue.size == 0 {
        return Ok(None);
    }
    Ok(find_message(view, queue.store, id)?.map(|(_, row)| MessageStatus::new(queue, &row)))
}

/// The result of one page of `locate`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Located {
    Found(QueueName, MessageStatus),
    /// Not in these queues; pass this as `previous` to search on.
    After(QueueName),
    Missing,
}

/// Searches up to `queues_max` queues of the project whose names follow `previous`, which is empty
/// for the first page. The id of a sequence number is `MessageId::new(group, sequence)`.
/// Use one frozen view for all pages: messages move between queues.
pub fn locate(
    view: &dyn KvRead,
    project: &ProjectId,
    id: MessageId,
    previous: &str,
    queues_max: u32,
) -> Result<Located, Fault> {
    // Every message has a body row, so an id that is gone needs no search.
    if previous.is_empty() && !view.show(Table::Body, &message::body_key(id), &mut |_| {})? {
        return Ok(Located::Missing);
    }
    let mut queues = queue_rows(view, project, previous, queues_max)?;
    for (name, queue) in &queues {
        if let Some(status) = status_in(view, queue, id)? {
            return Ok(Located::Found(name.clone(), status));
        }
    }
    let is_full = queues.len() == queues_max as usize;
    Ok(queues.pop().filter(|_| is_full).map_or(Located::Missing, |(name, _)| Located::After(name)))
}

/// Up to `count` queues by ascending name, after `previous`, which is empty for the first page.
pub fn queue_infos(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: u32,
) -> Result<Vec<(QueueName, QueueInfo)>, Fault> {
    let queues = queue_rows(view, project, previous, count)?;
    Ok(queues.into_iter().map(|(name, row)| (name, QueueInfo::new(row))).collect())
}

fn queue_rows(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: u32,
) -> Result<Vec<(QueueName, QueueRow)>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(Vec::new()) };
    let prefix = queue::prefix(project.number);
    let rows = page(view, &prefix, previous, "", count)?;
    let queues = rows.iter().map(|(key, value)| {
        Ok((QueueName::new(text_after(key, prefix.len())?), QueueRow::decode(value)?))
    });
    queues.collect()
}

/// The index in `queues` of the one that a reserve over all of them would take from; `None` if it
/// would find nothing. Missing, paused and push queues have nothing. Reads no message.
pub fn best_ready(
    view: &dyn KvRead,
    project: &ProjectId,
    queues: &[QueueName],
) -> Result<Option<usize>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(None) };
    let mut fronts = Vec::new();
    for (at, name) in queues.iter().enumerate() {
        let row = read(view, Table::Row, &queue::key(project.number, name), QueueRow::decode)?;
        if let Some(row) = row.filter(|row| row.reservable_max() > 0) {
            fronts.extend(first_ready(view, &row)?.map(|entry| (entry, at)));
        }
    }
    Ok(fronts.into_iter().min().map(|(_, at)| at))
}

/// The stores of the pull queues among `queues` that have messages besides buried ones.
pub fn occupied_stores(
    view: &dyn KvRead,
    project: &ProjectId,
    queues: &[QueueName],
) -> Result<Vec<StoreId>, Fault> {
    let Some(project) = find_project(view, project)? else { return Ok(Vec::new()) };
    let mut stores = Vec::new();
    for name in queues {
        let row = read(view, Table::Row, &queue::key(project.number, name), QueueRow::decode)?;
        let row = row.filter(|row| row.settings.push.is_none() && row.size > row.flow.buried.count);
        stores.extend(row.map(|row| row.store));
    }
    Ok(stores)
}

/// Whether a timer that is due before `end` may make a message of these stores reservable. Also
/// true if the group has too many timers until then to tell.
pub fn may_have_timer(view: &dyn KvRead, stores: &[StoreId], end: Millis) -> Result<bool, Fault> {
    let now = group(view)?.log_time;
    let (from, to) = (timer::from(now), timer::from(end.max(now.after(Millis(1)))));
    let timers = list(view, Table::Index, &from, &to, TIMERS_READ_MAX)?;
    for (key, _) in &timers {
        // An expiry frees the next message of an ordering key.
        if let Timer::Lapse { store, .. }
        | Timer::Delay { store, .. }
        | Timer::Expiry { store, .. }
        | Timer::Unpause { store, .. } = Timer::decode(key)?
            && stores.contains(&store)
        {
            return Ok(true);
        }
    }
    Ok(timers.len() == TIMERS_READ_MAX)
}

/// The ready message that a reserve takes first. Ignores a pause, as the reads below do.
pub(crate) fn first_ready(view: &dyn KvRead, queue: &QueueRow) -> Result<Option<Entry>, Fault> {
    Ok(Next::new(view, queue, plain_ready(view, queue, 1)?.pop())?.best)
}

/// The first `limit` ready messages, in the order of reserve.
pub(crate) fn ready_positions(
    view: &dyn KvRead,
    queue: &QueueRow,
    limit: usize,
) -> Result<Vec<Position>, Fault> {
    let (index, all) = ((queue.store, Sorted::Priority), (Entry::start_of(0), Entry::END));
    let mut entries = queue.flow.scan(view, index, all, limit)?;
    let plain = plain_ready(view, queue, limit)?.into_iter();
    entries.extend(plain.map(|position| Entry { order: Priority::DEFAULT.0.into(), position }));
    let mut ranks: Vec<Rank> = entries.into_iter().map(Rank::in_place).collect();
    for turn in queue.flow.scan(view, (queue.store, Sorted::Turn), all, limit)? {
        ranks.push(Rank::read(view, queue.store, turn)?);
    }
    ranks.sort_unstable();
    Ok(ranks.into_iter().take(limit).map(|rank| rank.position).collect())
}

/// The oldest ready message with the default priority, and of each of the first `CURSORS_MAX` others.
/// Rotated messages count as one more priority.
pub(crate) fn oldest_by_priority(
    view: &dyn KvRead,
    queue: &QueueRow,
) -> Result<Vec<Position>, Fault> {
    let mut positions = plain_ready(view, queue, 1)?;
    positions.extend(queue.flow.rotation.ages.first.map(|entry| entry.position));
    let mut next = queue.flow.prioritized.first;
    for _ in 0..CURSORS_MAX {
        let Some(entry) = next else { break };
        positions.push(entry.position);
        let rest = (Entry::start_of(entry.order + 1), Entry::END);
        next = queue.flow.scan(view, (queue.store, Sorted::Priority), rest, 1)?.pop();
    }
    Ok(positions)
}
