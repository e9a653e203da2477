//! References, which format 4 added.
//!
//! Table `Row`: `%` project number, name → row · `#` project number → usage.
//! Table `Index`: `%` project number, time, name: may be evicted, the oldest first.
//! Table `Body`: the row's number → value · the same, `part`, name → position, then value.

use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::timer::Timer;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;
/// Precede a part's value.
pub(crate) const POSITION_BYTES: usize = 8;

/// A reference's newest task.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Link {
    #[default]
    None,
    Unfinished(TaskId),
    /// The task may have left the history.
    Finished(TaskId),
    /// Another submit of the same unique value runs instead.
    Superseded,
}

impl Link {
    pub fn task(self) -> Option<TaskId> {
        match self {
            Link::Unfinished(task) | Link::Finished(task) => Some(task),
            Link::None | Link::Superseded => None,
        }
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Link::Finished(_) | Link::Superseded)
    }
}

/// The default stands for a missing reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReferenceRow {
    /// From 1.
    pub version: u64,
    pub link: Link,
    pub changed_at: Millis,
    /// 0 if it has nothing but a task. Then it counts for no quota, and is deleted with that task.
    pub ttl: Millis,
    pub is_cancelled: bool,
    pub is_final: bool,
    /// Starts its keys in `Table::Body`; 0 until it has one.
    pub number: u64,
    pub value_bytes: Option<u32>,
    /// The task that it named when the value was written.
    pub value_task: Option<TaskId>,
    pub parts: u32,
    pub parts_bytes: u64,
}

/// References and parts, and the bytes of their values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Size {
    pub rows: u64,
    pub bytes: u64,
}

/// A project's references, without those that have nothing but a task.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReferenceUsage {
    /// Over the limits, writes are refused.
    pub active: Size,
    /// Those with a finished task and no parts. Over the limits, the oldest are evicted.
    pub finished: Size,
    /// Never decreases.
    pub evicted: u64,
}

/// Starts a project's keys in `Table::Row` and in `Table::Index`.
pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::REFERENCE, project)
}

pub(crate) fn key(project: u64, name: &str) -> Vec<u8> {
    bytes_key(row::REFERENCE, project, name.as_bytes())
}

pub(crate) fn usage_key(project: u64) -> Vec<u8> {
    number_key(row::REFERENCE_USAGE, project)
}

pub(crate) fn value_key(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// With an empty name, the prefix of all parts.
pub(crate) fn part_key(number: u64, part: &str) -> Vec<u8> {
    [&number.to_be_bytes()[..], b"part", part.as_bytes()].concat()
}

/// The name that fills `key` from byte `at`.
pub(crate) fn name_at(key: &[u8], at: usize) -> Result<&str, DecodeError> {
    let mut reader = Reader::new("reference key", key);
    reader.raw(at)?;
    str::from_utf8(reader.rest()).map_err(|_| reader.malformed())
}

impl ReferenceRow {
    pub fn size(&self) -> Size {
        Size {
            rows: u64::from(self.ttl > Millis::ZERO) + u64::from(self.parts),
            bytes: u64::from(self.value_bytes.unwrap_or(0)) + self.parts_bytes,
        }
    }

    pub fn is_evictable(&self) -> bool {
        self.ttl > Millis::ZERO && self.link.has_ended() && self.parts == 0
    }

    pub fn expires_at(&self) -> Option<Millis> {
        let expires = self.ttl > Millis::ZERO && !matches!(self.link, Link::Unfinished(_));
        expires.then(|| self.changed_at.after(self.ttl))
    }

    pub fn timer(&self, project: u64, name: &str) -> Option<Timer> {
        self.expires_at().map(|due| Timer::Reference { due, project, name: name.into() })
    }

    pub fn eviction_key(&self, project: u64, name: &str) -> Option<Vec<u8>> {
        let time = self.changed_at.0.to_be_bytes();
        self.is_evictable().then(|| [&prefix(project)[..], &time, name.as_bytes()].concat())
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(48);
        writer.u8(VERSION);
        writer.var(self.version);
        writer.option_var(self.link.task().map(|task| task.0));
        writer.u8(self.link.has_ended().into());
        writer.var(self.changed_at.0);
        writer.var(self.ttl.0);
        writer.u8(self.is_cancelled.into());
        writer.u8(self.is_final.into());
        writer.var(self.number);
        writer.option_var(self.value_bytes.map(u64::from));
        writer.option_var(self.value_task.map(|task| task.0));
        writer.var(self.parts.into());
        writer.var(self.parts_bytes);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ReferenceRow, DecodeError> {
        let mut reader = Reader::new("reference row", bytes);
        reader.version(VERSION)?;
        let row = ReferenceRow {
            version: reader.var()?,
            link: match (reader.option_var()?.map(TaskId), reader.flag()?) {
                (None, false) => Link::None,
                (None, true) => Link::Superseded,
                (Some(task), false) => Link::Unfinished(task),
                (Some(task), true) => Link::Finished(task),
            },
            changed_at: Millis(reader.var()?),
            ttl: Millis(reader.var()?),
            is_cancelled: reader.flag()?,
            is_final: reader.flag()?,
            number: reader.var()?,
            value_bytes: reader.option_var32()?,
            value_task: reader.option_var()?.map(TaskId),
            parts: reader.var32()?,
            parts_bytes: reader.var()?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl ReferenceUsage {
    /// The usage once `old` has become `new`.
    pub(crate) fn after(mut self, old: &ReferenceRow, new: &ReferenceRow) -> ReferenceUsage {
        let from = self.class_of(old);
        from.rows -= old.size().rows;
        from.bytes -= old.size().bytes;
        let to = self.class_of(new);
        to.rows += new.size().rows;
        to.bytes += new.size().bytes;
        self
    }

    fn class_of(&mut self, row: &ReferenceRow) -> &mut Size {
        if row.is_evictable() { &mut self.finished } else { &mut self.active }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut writer, ReferenceUsage { active, finished, evicted }) = (Writer::default(), *self);
        writer.u8(VERSION);
        for count in [active.rows, active.bytes, finished.rows, finished.bytes, evicted] {
            writer.var(count);
        }
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<ReferenceUsage, DecodeError> {
        let mut reader = Reader::new("usage of references", bytes);
        reader.version(VERSION)?;
        let usage = ReferenceUsage {
            active: Size { rows: reader.var()?, bytes: reader.var()? },
            finished: Size { rows: reader.var()?, bytes: reader.var()? },
            evicted: reader.var()?,
        };
        reader.end()?;
        Ok(usage)
    }
}
