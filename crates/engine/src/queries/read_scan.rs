//! A resumable scan of a queue's messages, in steps of bounded work that bypass the block cache.
//!
//! A step reads one window of keys. Positions are sparse and acks leave tombstones, so no fixed width
//! suits every queue: the window shrinks when it has too many tombstones, and otherwise grows.
//! Not here: text, permissions and pacing (`service::scan`).
//! Invariant: a scan yields exactly once each message that passes its filter and does not change,
//! even if it continues in other views. Without a state filter, the message need only stay.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{ControlFlow, Range};

use bessemer_model::{MessageId, OrderingKey, Position, Priority, ProjectId, QueueName, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::message::decode_extras;
use crate::fault::Fault;
use crate::queries::read::{MessageView, next_position, queue_or_rejection};
use crate::queries::read_messages::MessageStatus;
use crate::queue::content;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::prefixes::index;
use crate::tables::queue::QueueRow;
use crate::tables::{number_at, number_key};

/// Messages that a step examines, and the size of their content at which it ends early.
const STEP_ROWS: usize = 256;
const STEP_BYTES: u64 = 1 << 20;
/// Consecutive tombstones at which a window is given up.
const SKIPS_MAX: u64 = 4096;
/// The narrowest window has so few keys that it is never given up. That guarantees progress.
const WIDTH_BITS_MIN: u32 = 10;
const WIDTH_BITS_MAX: u32 = 127;
/// Rows this close together are read in one pass, which is cheaper than a seek for each.
const GAP_MAX: u64 = 16;

/// `read_messages::Stage` without its times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StageKind {
    Ready = 1,
    Delayed = 2,
    Reserved = 3,
    Buried = 4,
    Failed = 5,
    Blocked = 6,
}

impl StageKind {
    fn of(row: &MessageRow) -> StageKind {
        match row.state {
            MessageState::Ready => StageKind::Ready,
            MessageState::Parked => StageKind::Blocked,
            MessageState::Delayed { .. } => StageKind::Delayed,
            MessageState::Reserved { .. } | MessageState::Pushing { .. } => StageKind::Reserved,
            MessageState::Buried { .. } => StageKind::Buried,
            MessageState::Failed => StageKind::Failed,
        }
    }
}

/// A message must pass each filter that is set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    pub stage: Option<StageKind>,
    /// The queue that it is a dead letter or an error report of.
    pub source: Option<QueueName>,
    pub ordering_key: Option<OrderingKey>,
}

/// A range of keys that a scan walks. The numbers appear in cursors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    /// The messages themselves. All other parts are indexes.
    Rows = 0,
    Delayed = 1,
    Buried = 2,
    /// This and the following parts are the ready messages.
    HighPriority = 3,
    DefaultPriority = 4,
    Rotated = 5,
    LowPriority = 6,
}

impl Part {
    fn numbered(number: u8) -> Option<Part> {
        use Part::{Buried, DefaultPriority, Delayed, HighPriority, LowPriority, Rotated, Rows};
        let all = [Rows, Delayed, Buried, HighPriority, DefaultPriority, Rotated, LowPriority];
        all.into_iter().find(|part| *part as u8 == number)
    }

    fn next(self) -> Option<Part> {
        Part::numbered(self as u8 + 1).filter(|_| self as u8 >= Part::HighPriority as u8)
    }

    fn sorted(self) -> Option<Sorted> {
        match self {
            Part::Rows | Part::DefaultPriority => None,
            Part::Delayed => Some(Sorted::Delay),
            Part::Buried => Some(Sorted::Burial),
            Part::HighPriority | Part::LowPriority => Some(Sorted::Priority),
            Part::Rotated => Some(Sorted::TurnAge),
        }
    }
}

/// A key of a part as one number: the order of a sorted index or else 0, and then the position.
type Point = u128;

fn point(entry: Entry) -> Point {
    (u128::from(entry.order) << 64) | u128::from(entry.position.0)
}

fn entry(point: Point) -> Entry {
    Entry { order: (point >> 64) as u64, position: Position(point as u64) }
}

/// Where a scan continues. Any value is safe: it can only select messages of the scan's queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cursor {
    part: Part,
    at: Point,
    /// The next window spans 2^`width_bits` points.
    width_bits: u32,
    /// Messages from this position on arrived after the scan started.
    until: u64,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}-{}", self.part as u8, self.at, self.width_bits, self.until)
    }
}

impl Cursor {
    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Cursor> {
        let mut fields = text.splitn(4, '-');
        Some(Cursor {
            part: Part::numbered(fields.next()?.parse().ok()?)?,
            at: fields.next()?.parse().ok()?,
            width_bits: fields.next()?.parse::<u32>().ok()?.clamp(WIDTH_BITS_MIN, WIDTH_BITS_MAX),
            until: fields.next()?.parse().ok()?,
        })
    }
}

/// How far a scan has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// `None` when it is complete.
    pub next: Option<Cursor>,
    /// Messages examined since `Scan::open`.
    pub examined: u64,
}

/// A scan in one frozen view, which every call must be given.
pub struct Scan {
    queue: QueueRow,
    filter: Filter,
    progress: Progress,
    total: u64,
    /// At most this many messages in the wanted state have not been seen. At 0 the scan ends, so a
    /// few reserved messages are listed without reading the backlog behind them.
    unseen_max: u64,
}

impl Scan {
    /// Rejects: `ProjectMissing`, `QueueMissing`.
    pub fn open(
        view: &dyn KvRead,
        project: &ProjectId,
        queue: &QueueName,
        filter: Filter,
        from: Option<Cursor>,
    ) -> Result<Result<Scan, Rejection>, Fault> {
        let queue = match queue_or_rejection(view, project, queue)? {
            Ok(row) => row,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let (part, unseen_max) = match filter.stage {
            None => (Part::Rows, queue.size),
            Some(StageKind::Ready) => (Part::HighPriority, queue.unsent()),
            // Those that were delayed at cluster version 1 are not in the index.
            Some(StageKind::Delayed) if queue.flow.delayed.count < queue.delayed => {
                (Part::Rows, queue.delayed)
            }
            Some(StageKind::Delayed) => (Part::Delayed, queue.delayed),
            Some(StageKind::Reserved) => (Part::Rows, queue.reserved),
            Some(StageKind::Buried) => (Part::Buried, queue.flow.buried.count),
            Some(StageKind::Failed) => (Part::Rows, queue.push.failed),
            Some(StageKind::Blocked) => (Part::Rows, blocked_max(view, &queue)?),
        };
        let until = next_position(view)?.0;
        let from = from.unwrap_or(Cursor { part, at: 0, width_bits: WIDTH_BITS_MAX, until });
        let total = if from.part == Part::Rows { queue.size } else { unseen_max };
        let progress = Progress { next: None, examined: 0 };
        let mut scan = Scan { queue, filter, progress, total, unseen_max };
        scan.progress.next = scan.skip_empty(from);
        Ok(Ok(scan))
    }

    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// A whole scan of this view examines at most this many messages.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The next 0 to `count_max` (at least 1) messages, each with the progress just before it.
    pub fn step(
        &mut self,
        view: &dyn KvRead,
        count_max: usize,
    ) -> Result<Vec<(Progress, MessageView)>, Fault> {
        let rows = self.rows(view, count_max, STEP_BYTES)?;
        let ids = rows.iter().map(|(_, row)| row.id.0).collect();
        let mut stored = fetch(view, Table::Body, ids, |id| message::body_key(MessageId(id)))?;
        let mut take = |key: Vec<u8>| {
            stored.remove(&key).ok_or_else(|| Fault::corrupt("a message has no content", key))
        };
        let mut messages = Vec::with_capacity(rows.len());
        for (before, row) in rows {
            let extras = row.details.has_extras.then(|| take(message::extras_key(row.id)));
            let extras = extras.transpose()?.as_deref().map(decode_extras).transpose()?;
            let message = MessageView {
                id: row.id,
                body: take(message::body_key(row.id))?,
                reserved_count: row.reserved_count,
                metadata: content::metadata_with(&row, extras.unwrap_or_default()),
                status: MessageStatus::new(&self.queue, &row),
            };
            messages.push((before, message));
        }
        Ok(messages)
    }

    /// A step that reads no content. It ends with the message whose size reaches `bytes_max`.
    pub(crate) fn rows(
        &mut self,
        view: &dyn KvRead,
        count_max: usize,
        bytes_max: u64,
    ) -> Result<Vec<(Progress, MessageRow)>, Fault> {
        let Some(from) = self.progress.next else { return Ok(Vec::new()) };
        let (window, mut next) = self.window(view, from)?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (at, value) in window {
            let here = Cursor { at, ..from };
            if rows.len() >= count_max || bytes >= bytes_max {
                next = here;
                break;
            }
            let before = Progress { next: Some(here), ..self.progress };
            self.progress.examined += 1;
            let row = MessageRow::decode(&value)?;
            let Filter { stage, source, ordering_key } = &self.filter;
            if stage.is_some_and(|stage| stage != StageKind::of(&row)) {
                continue;
            }
            self.unseen_max = self.unseen_max.saturating_sub(1);
            let origin = row.details.dead_letter.as_ref().map(|origin| &origin.queue);
            if entry(at).position.0 < from.until
                && (source.is_none() || source.as_ref() == origin)
                && (ordering_key.is_none() || *ordering_key == row.ordering_key)
            {
                bytes += row.body_bytes;
                rows.push((before, row));
            }
        }
        self.progress.next = self.skip_empty(next);
        Ok(rows)
    }

    /// The messages of the window at `from`, and the cursor after them.
    fn window(&self, view: &dyn KvRead, from: Cursor) -> Result<(Vec<Encoded>, Cursor), Fault> {
        let (store, part) = (self.queue.store, from.part);
        let row_key = |position| message::key(store, Position(position));
        let key = |at| match part.sorted() {
            Some(index) => entry(at).key(store, index),
            None if part == Part::Rows => row_key(entry(at).position.0),
            None => message::ready_key(store, entry(at).position),
        };
        let table = if part == Part::Rows { Table::Row } else { Table::Index };
        let end = self.range(from).end.min(from.at.saturating_add(1 << from.width_bits));
        let skips_max = if from.width_bits > WIDTH_BITS_MIN { SKIPS_MAX } else { u64::MAX };
        let mut found = Vec::new();
        let is_read =
            view.scan_bounded(table, &key(from.at), &key(end), skips_max, &mut |key, value| {
                let at = match part.sorted() {
                    Some(_) => Entry::of_key(key).map(point),
                    None => number_at(key, 9).map(Point::from),
                };
                found.push(at.map(|at| (at, value.to_vec())));
                match found.len() {
                    STEP_ROWS => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                }
            })?;
        let mut found = found.into_iter().collect::<Result<Vec<Encoded>, Fault>>()?;
        let after = found.last().map_or(from.at, |(at, _)| at + 1);
        let (at, width_bits) = match is_read {
            false => (after, (end - from.at).ilog2().saturating_sub(2).max(WIDTH_BITS_MIN)),
            true if found.len() == STEP_ROWS => (after, from.width_bits),
            true => (end, (from.width_bits + 1).min(WIDTH_BITS_MAX)),
        };
        if part != Part::Rows {
            let positions = found.iter().map(|(at, _)| entry(*at).position.0).collect();
            let mut rows = fetch(view, Table::Row, positions, row_key)?;
            for (at, value) in &mut found {
                let key = row_key(entry(*at).position.0);
                let missing = || Fault::corrupt("an index names a missing message", &key);
                *value = rows.remove(&key).ok_or_else(missing)?;
            }
        }
        Ok((found, Cursor { at, width_bits, ..from }))
    }

    /// Moves `cursor` past what the queue's row shows to be empty.
    fn skip_empty(&self, mut cursor: Cursor) -> Option<Cursor> {
        if self.unseen_max == 0 {
            return None;
        }
        loop {
            let range = self.range(cursor);
            cursor.at = cursor.at.max(range.start);
            if cursor.at < range.end {
                return Some(cursor);
            }
            cursor =
                Cursor { part: cursor.part.next()?, at: 0, width_bits: WIDTH_BITS_MAX, ..cursor };
        }
    }

    /// Contains all keys of the cursor's part.
    fn range(&self, Cursor { part, until, .. }: Cursor) -> Range<Point> {
        let queue = &self.queue;
        let Some(index) = part.sorted() else {
            // A blocked message is behind the first of its key, which is then in the index `R`.
            let is_all_plain = queue.unsent() == queue.size && queue.flow.sorted_ready() == 0;
            let start = if part != Part::Rows || is_all_plain { queue.ready_from.0 } else { 0 };
            return start.into()..until.into();
        };
        let (default, end) =
            (point(Entry::start_of(Priority::DEFAULT.0.into())), point(Entry::END));
        let first = queue.flow.front(index).first.map_or(end, point);
        match part {
            Part::HighPriority => first..default,
            Part::LowPriority => first.max(default)..end,
            _ => first..end,
        }
    }
}

/// A message's place in a part, and its row.
type Encoded = (Point, Vec<u8>);

/// The queue has at most this many blocked messages.
fn blocked_max(view: &dyn KvRead, queue: &QueueRow) -> Result<u64, Fault> {
    let (from, to) = (
        number_key(index::ORDERING_WAITER, queue.store.0),
        message::store_end(index::ORDERING_WAITER, queue.store),
    );
    let mut is_empty = true;
    let is_read = view.scan_bounded(Table::Index, &from, &to, SKIPS_MAX, &mut |_, _| {
        is_empty = false;
        ControlFlow::Break(())
    })?;
    Ok(if is_read && is_empty { 0 } else { queue.unsent() })
}

/// The rows whose keys start with the `key` of one of `numbers`. Such a key ends with its number.
fn fetch(
    view: &dyn KvRead,
    table: Table,
    mut numbers: Vec<u64>,
    key: impl Fn(u64) -> Vec<u8>,
) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, Fault> {
    numbers.sort_unstable();
    let (mut rest, mut found, mut wasted_bytes) = (&numbers[..], BTreeMap::new(), 0);
    loop {
        // The rows in the gaps belong to other messages, and can be large.
        let gap_max = if wasted_bytes < STEP_BYTES { GAP_MAX } else { 1 };
        let Some(run) = rest.chunk_by(|a, b| b - a <= gap_max).next() else { return Ok(found) };
        let (from, to, mut done) = (key(run[0]), key(run[run.len() - 1] + 1), run.len());
        view.scan_uncached(table, &from, &to, &mut |key, value| {
            match number_at(key, from.len() - 8).map(|number| run.binary_search(&number)) {
                Ok(Ok(_)) => {
                    found.insert(key.to_vec(), value.to_vec());
                }
                Ok(Err(before)) if wasted_bytes >= STEP_BYTES => {
                    done = before;
                    return ControlFlow::Break(());
                }
                Ok(Err(_)) | Err(_) => wasted_bytes += value.len() as u64,
            }
            ControlFlow::Continue(())
        })?;
        assert!(done > 0, "a run starts with a wanted row");
        rest = &rest[done..];
    }
}
