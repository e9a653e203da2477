//! Reads of what holds back a queue: blocked ordering keys, its next messages, its worker's limits.
//!
//! Invariants: the entries read are bounded whatever the backlog; a result that a bound cut short
//! says so. Each read needs a frozen view, and finds nothing for a missing queue.

use std::collections::BTreeSet;

use bessemer_model::{CodeId, Millis, OrderingKey, Position, ProjectId, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::list;
use crate::queries::read::text_after;
use crate::queries::read_messages::{MessageStatus, first_ready};
use crate::queue::lookup::{find_queue, indexed, plain_ready};
use crate::queue::ordering;
use crate::tables::code::{self, CodeRow};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::prefixes::index;
use crate::tables::queue::QueueRow;
use crate::tables::{number_at, number_key, read};

/// Ready messages that are counted before the index of ordering keys is consulted.
const READY_PROBE: usize = 32;
/// Where the ordering key starts in `message::parked_key`.
const KEY_AT: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BoundedCount {
    pub count: u64,
    /// `count` is a lower bound.
    pub is_partial: bool,
}

/// The messages that wait for an older one of their ordering key. Exact if fewer than `limit` are
/// ready, or fewer than `limit` are behind another.
pub fn count(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    limit: usize,
) -> Result<BoundedCount, Fault> {
    let Some(queue) = find_queue(view, project, queue)? else { return Ok(BoundedCount::default()) };
    let plain_or_blocked = queue.unsent() - queue.flow.sorted_ready();
    let by_subtraction = |limit: usize| {
        let plain = plain_ready(view, &queue, limit)?.len();
        let exact = BoundedCount { count: plain_or_blocked - plain as u64, is_partial: false };
        Ok::<_, Fault>((plain < limit).then_some(exact))
    };
    if let Some(exact) = by_subtraction(READY_PROBE)? {
        return Ok(exact);
    }
    let (from, to) = (
        number_key(index::ORDERING_WAITER, queue.store.0),
        message::store_end(index::ORDERING_WAITER, queue.store),
    );
    if queue.old_parked.0.is_none() && list(view, Table::Index, &from, &to, 1)?.is_empty() {
        return Ok(BoundedCount::default());
    }
    if let Some(exact) = by_subtraction(limit)? {
        return Ok(exact);
    }
    let entries = list(view, Table::Index, &from, &to, limit)?;
    let mut found = BoundedCount { count: 0, is_partial: entries.len() == limit };
    for (entry, _) in entries {
        // The index also has those that are delayed, buried, or reserved in a run.
        let position = Position(number_at(&entry, message::parked_position_at(&entry))?);
        found.count += u64::from(indexed(view, &queue, position)?.state == MessageState::Parked);
    }
    Ok(found)
}

/// A message that others wait behind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Head {
    pub status: MessageStatus,
    /// Both times are unknown if they were at cluster version 1.
    pub waits_since: Option<Millis>,
    pub first_delivered_at: Option<Millis>,
    /// It was delivered from this queue, and came back.
    pub is_returned: bool,
    pub is_dead_letter: bool,
}

impl Head {
    fn new(queue: &QueueRow, row: &MessageRow) -> Head {
        Head {
            status: MessageStatus::new(queue, row),
            waits_since: row.details.waits_since(),
            first_delivered_at: row.details.first_delivered_at,
            is_returned: row.details.is_returned,
            is_dead_letter: row.details.dead_letter.is_some(),
        }
    }
}

/// The next message to be reserved, and the next to come due.
pub fn next_messages(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<(Option<Head>, Option<Head>), Fault> {
    let Some(queue) = find_queue(view, project, queue)? else { return Ok((None, None)) };
    let head = |position| indexed(view, &queue, position).map(|row| Head::new(&queue, &row));
    let ready = first_ready(view, &queue)?.map(|entry| head(entry.position)).transpose()?;
    Ok((ready, queue.flow.delayed.first.map(|entry| head(entry.position)).transpose()?))
}

/// The oldest message of each ordering key that has several, unless it is ready for its first
/// delivery. Reads `keys_max` keys, and that of a long-blocked message. The flag is set if there
/// are more.
pub fn heads(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    keys_max: usize,
) -> Result<(Vec<(OrderingKey, Head)>, bool), Fault> {
    let Some(queue) = find_queue(view, project, queue)? else { return Ok((Vec::new(), false)) };
    let (store, mut keys, mut is_partial) = (queue.store, BTreeSet::new(), false);
    let (mut from, to) = (
        number_key(index::ORDERING_WAITER, store.0),
        message::store_end(index::ORDERING_WAITER, store),
    );
    while let Some((entry, _)) = list(view, Table::Index, &from, &to, 1)?.pop() {
        if keys.len() == keys_max {
            is_partial = true;
            break;
        }
        let key = text_after(&entry[..message::parked_position_at(&entry)], KEY_AT)?;
        let key = OrderingKey::new(key);
        from = message::parked_key(store, &key, Position(u64::MAX));
        keys.insert(key);
    }
    if let Some(position) = queue.old_parked.0 {
        keys.extend(indexed(view, &queue, position)?.ordering_key);
    }
    let mut heads = Vec::new();
    for key in keys {
        let missing = || {
            Fault::corrupt("an ordering key has no oldest message", message::head_key(store, &key))
        };
        let row = indexed(view, &queue, ordering::head(view, store, &key)?.ok_or_else(missing)?)?;
        if row.state != MessageState::Ready || row.details.is_returned {
            heads.push((key, Head::new(&queue, &row)));
        }
    }
    Ok((heads, is_partial))
}

/// The messages of an ordering key but its oldest, counted up to `limit`.
pub fn behind(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    key: &OrderingKey,
    limit: usize,
) -> Result<BoundedCount, Fault> {
    let Some(queue) = find_queue(view, project, queue)? else { return Ok(BoundedCount::default()) };
    let end = Position(u64::MAX);
    let head = ordering::head(view, queue.store, key)?.unwrap_or(end);
    let [from, to] = [head, end].map(|position| message::parked_key(queue.store, key, position));
    let found = list(view, Table::Index, &from, &to, limit + 1)?.len();
    Ok(BoundedCount { count: found.min(limit) as u64, is_partial: found > limit })
}

/// How many tasks of a code package its rate limit lets start now, at least. `None` without one.
pub fn starts_allowed(view: &dyn KvRead, id: CodeId) -> Result<Option<u64>, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    Ok(row.and_then(|row| row.flow.starts_min()))
}
