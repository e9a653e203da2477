//! The keys of a code's tasks, which format 3 added.
//!
//! Table `Row`: `K` code, key → row · `R` code, size class, place → key. Table `Index`: `B` code,
//! key, priority, pool, task: waits · `N` code, priority, pool, turn → a key that may start a task.
//! Invariants: a key has a row while it has waiting or held tasks, or its bucket is not full; the
//! places of a size class are 0..size, so that they are read without a scan over deleted rows.
//! The tasks that have inherited a key have a row of their own, so that they pass those that a limit
//! of the key holds back.

use std::borrow::Cow;

use bessemer_model::work::{CodeLimits, KeySettings, Priority, Rate};
use bessemer_model::{CodeId, Millis, PoolName, TaskId};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::shared_limit::{put_key_settings, take_key_settings};
use crate::codec::work::{put_priority, take_priority};
use crate::fault::{DecodeError, Fault};
use crate::tables::bucket::Bucket;
use crate::tables::closed::Closed;
use crate::tables::limit::{Backoff, put_numbers, take_numbers};
use crate::tables::prefixes::{index, row};
use crate::tables::stats::Embedded;
use crate::tables::{bytes_key, number_key, read};

const VERSION: u8 = 1;
/// Tags of the fields that format 5 added.
const OWN: u8 = 150;
const BACKOFF: u8 = 151;
/// The second tag was added by format 6.
const LISTED_IN: [u8; 2] = [152, 154];
const WAITS_FOR_SHARED: u8 = 153;
/// Added by format 6.
const IS_INHERITED: u8 = 170;
const SINCE: u8 = 245;
const IS_FILLING: u8 = 246;
const ALIAS_RUNNING: u8 = 247;

/// Starts the name of an inherited key. No key has a control character.
const INHERITED: char = '\u{1}';

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyRow {
    pub waiting: u64,
    /// Tasks that runners hold: the permits in use.
    pub running: u64,
    /// Of the code's `key_rate`.
    pub bucket: Bucket,
    /// Its `Timer::Key`: the next token if tasks wait for one, or the row's expiry if it is idle.
    pub wake_at: Option<Millis>,
    /// While tasks wait and it is at a limit.
    pub closed: Closed,
    /// Within its size class, if it has one.
    pub place: u32,
    /// All queues with waiting tasks, or `TASK_KEY_QUEUES_MAX` of them.
    pub queues: Vec<KeyQueue>,
    /// A copy of its stored settings.
    pub own: KeySettings,
    pub backoff: Backoff,
    /// The shared limits whose rows for this key list the code, because tasks wait.
    pub listed_in: Vec<u64>,
    /// It is closed by the key of the first limit in `listed_in`, and not by its own limits.
    pub waits_for_shared: bool,
    /// Its tasks have inherited the key, so it has no concurrency limit and no rate.
    pub is_inherited: bool,
    /// As `BatchWindow::since`.
    pub since: Option<Millis>,
    /// It is closed only because its batch is not full.
    pub is_filling: bool,
    /// The sum of `running` under the function's other names.
    pub alias_running: u64,
}

/// The waiting tasks of one key, priority and pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyQueue {
    pub priority: Priority,
    pub pool: PoolName,
    /// The oldest. Scans start here, behind the rows that were deleted.
    pub first: TaskId,
    /// Its position in `N`; `None` exactly while the key is closed.
    pub turn: Option<u64>,
}

/// The limit that keeps a key from starting a task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyLimit {
    Concurrency,
    Rate {
        until: Millis,
    },
    Paused,
    /// A task has paused it.
    Backoff {
        until: Millis,
    },
    /// Its batch is not full.
    Batch {
        until: Millis,
    },
}

/// The name under which a key's tasks are stored.
pub(crate) fn name(key: &str, is_inherited: bool) -> Cow<'_, str> {
    if is_inherited { format!("{INHERITED}{key}").into() } else { key.into() }
}

/// The inverse of `name`.
pub(crate) fn split_name(name: &str) -> (&str, bool) {
    name.strip_prefix(INHERITED).map_or((name, false), |key| (key, true))
}

pub(crate) fn key(code: CodeId, name: &str) -> Vec<u8> {
    bytes_key(row::TASK_KEY, code.0, name.as_bytes())
}

pub(crate) fn place_key(code: CodeId, class: usize, place: u32) -> Vec<u8> {
    [&bytes_key(row::TASK_KEY_BY_SIZE, code.0, &[class as u8])[..], &place.to_be_bytes()].concat()
}

/// Begins the index keys of all waiting tasks of a key.
pub(crate) fn backlog(code: CodeId, name: &str) -> Vec<u8> {
    let mut writer = Writer::with_capacity(16 + name.len());
    writer.raw(&number_key(index::KEY_BACKLOG, code.0));
    writer.text(name);
    writer.finish()
}

/// Begins those of one queue.
pub(crate) fn queue(code: CodeId, name: &str, priority: Priority, pool: &PoolName) -> Vec<u8> {
    with_queue(&backlog(code, name), priority, pool)
}

/// Begins the index keys of the turns within a priority and pool.
pub(crate) fn turns(code: CodeId, priority: Priority, pool: &PoolName) -> Vec<u8> {
    with_queue(&number_key(index::KEY_TURN, code.0), priority, pool)
}

fn with_queue(prefix: &[u8], priority: Priority, pool: &PoolName) -> Vec<u8> {
    let mut writer = Writer::with_capacity(prefix.len() + 32);
    writer.raw(prefix);
    put_priority(&mut writer, priority);
    writer.text(pool.as_str());
    writer.finish()
}

/// The index key of a task in a `queue`, or of a turn in `turns`.
pub(crate) fn entry(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

/// A key as it is stored in other rows.
pub(crate) fn decode_name(bytes: &[u8]) -> Result<Box<str>, DecodeError> {
    str::from_utf8(bytes).map(Into::into).map_err(|_| DecodeError::Malformed { what: "task key" })
}

pub(crate) fn find(rows: &dyn KvRead, code: CodeId, name: &str) -> Result<Option<KeyRow>, Fault> {
    read(rows, Table::Row, &key(code, name), KeyRow::decode)
}

/// `find` for a key that another row names.
pub(crate) fn get(rows: &dyn KvRead, code: CodeId, name: &str) -> Result<KeyRow, Fault> {
    find(rows, code, name)?.ok_or_else(|| Fault::corrupt("a task key is missing", key(code, name)))
}

/// The key that `place_key` names.
pub(crate) fn name_at(rows: &dyn KvRead, place_key: &[u8]) -> Result<Box<str>, Fault> {
    let name = read(rows, Table::Row, place_key, decode_name)?;
    name.ok_or_else(|| Fault::corrupt("a size class has a gap", place_key))
}

impl KeyQueue {
    pub fn is(&self, priority: Priority, pool: &PoolName) -> bool {
        self.priority == priority && self.pool == *pool
    }

    /// Also reads what follows `backlog` in an index key.
    pub fn take_closed(reader: &mut Reader<'_>) -> Result<KeyQueue, DecodeError> {
        Ok(KeyQueue {
            priority: take_priority(reader)?,
            pool: PoolName::new(reader.text()?),
            first: TaskId(reader.fixed()?),
            turn: None,
        })
    }
}

impl KeyRow {
    /// The row of a key that is not stored.
    pub fn new(name: &str) -> KeyRow {
        KeyRow { is_inherited: split_name(name).1, ..KeyRow::default() }
    }

    /// The logarithm to base 4 of its waiting and running tasks; `None` if it is idle.
    pub fn size_class(&self) -> Option<usize> {
        (self.waiting + self.running).checked_ilog(4).map(|class| class as usize)
    }

    /// Waiting tasks that a limit holds back.
    pub fn limited(&self) -> u64 {
        if self.closed.is_now() && !self.is_filling { self.waiting } else { 0 }
    }

    pub fn concurrency(&self, limits: &CodeLimits) -> Option<u32> {
        self.own.concurrency.or(limits.key_concurrency).filter(|_| !self.is_inherited)
    }

    pub fn rate(&self, limits: &CodeLimits) -> Option<Rate> {
        self.own.rate.or(limits.key_rate).filter(|_| !self.is_inherited)
    }

    fn free_permits(&self, limits: &CodeLimits) -> u64 {
        self.concurrency(limits).map_or(u64::MAX, |max| {
            let more = u64::from(mutants::on(Mutant::KeyLimitOffByOne));
            (u64::from(max) + more).saturating_sub(self.running + self.alias_running)
        })
    }

    /// `None` if it may start a task.
    pub fn limit(&self, limits: &CodeLimits, now: Millis) -> Option<KeyLimit> {
        if self.own.paused {
            return Some(KeyLimit::Paused);
        }
        if let Some(until) = self.backoff.at(now).until() {
            return Some(KeyLimit::Backoff { until });
        }
        if self.free_permits(limits) == 0 {
            return Some(KeyLimit::Concurrency);
        }
        self.bucket.empty_until(self.rate(limits)?, now).map(|until| KeyLimit::Rate { until })
    }

    /// A lower bound of the starts that its limits allow, if it has a turn.
    pub fn starts_min(&self, limits: &CodeLimits) -> u64 {
        let tokens = self.rate(limits).map_or(u64::MAX, |rate| self.bucket.starts_min(rate));
        self.free_permits(limits).min(tokens)
    }

    /// The starts that its limits allow at `now`.
    pub fn starts_at(&self, limits: &CodeLimits, now: Millis) -> u64 {
        if self.own.paused || self.backoff.at(now).until().is_some() {
            return 0;
        }
        self.free_permits(limits).min(self.bucket.starts_at(self.rate(limits), now))
    }

    /// Why it is closed, given when the code's key that waits for it wakes.
    pub fn closed_by(&self, wake_at: Option<Millis>) -> KeyLimit {
        match wake_at {
            _ if self.own.paused => KeyLimit::Paused,
            Some(until) if self.is_filling => KeyLimit::Batch { until },
            Some(until) if self.backoff.until() >= wake_at => KeyLimit::Backoff { until },
            Some(until) => KeyLimit::Rate { until },
            None => KeyLimit::Concurrency,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.var(self.waiting);
        writer.var(self.running);
        self.bucket.put(&mut writer);
        writer.option_var(self.wake_at.map(|at| at.0));
        self.closed.put(&mut writer);
        writer.var(self.place.into());
        writer.list(&self.queues, |writer, queue| {
            writer.option_var(queue.turn);
            put_priority(writer, queue.priority);
            writer.text(queue.pool.as_str());
            writer.fixed(queue.first.0);
        });
        writer.field(
            OWN,
            Some(&self.own).filter(|own| **own != KeySettings::default()),
            put_key_settings,
        );
        self.backoff.put_field(&mut writer, BACKOFF);
        put_numbers(&mut writer, LISTED_IN, &self.listed_in);
        writer.flag_field(WAITS_FOR_SHARED, self.waits_for_shared);
        writer.flag_field(IS_INHERITED, self.is_inherited);
        writer.field(SINCE, self.since.map(|at| at.0), Writer::var);
        writer.flag_field(IS_FILLING, self.is_filling);
        writer.number_field(ALIAS_RUNNING, self.alias_running, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<KeyRow, DecodeError> {
        let mut reader = Reader::new("task key row", bytes);
        reader.version(VERSION)?;
        let row = KeyRow {
            waiting: reader.var()?,
            running: reader.var()?,
            bucket: Bucket::take(&mut reader)?,
            wake_at: reader.option_var()?.map(Millis),
            closed: Closed::take(&mut reader)?,
            place: reader.var32()?,
            queues: reader.list(|reader| {
                let turn = reader.option_var()?;
                Ok(KeyQueue { turn, ..KeyQueue::take_closed(reader)? })
            })?,
            own: reader.field(OWN, take_key_settings)?.unwrap_or_default(),
            backoff: Backoff::take_field(&mut reader, BACKOFF)?,
            listed_in: take_numbers(&mut reader, LISTED_IN)?,
            waits_for_shared: reader.flag_field(WAITS_FOR_SHARED)?,
            is_inherited: reader.flag_field(IS_INHERITED)?,
            since: reader.field(SINCE, Reader::var)?.map(Millis),
            is_filling: reader.flag_field(IS_FILLING)?,
            alias_running: reader.number_field(ALIAS_RUNNING, 0)?,
        };
        reader.end()?;
        Ok(row)
    }
}
