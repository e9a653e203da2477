//! The index by which the next task is found, which format 6 added.
//!
//! A *line* is the waiting tasks of one code package, priority and pool, either those with a key or
//! those without. Its *head* is the task that starts next. A *list* holds the heads of one project's
//! lines that compete for the same runners, in the order in which they start.
//!
//! Table `Index`: `!` fleet, pool, refusers, project, priority, is keyed → `ListRow`. Table `Row`:
//! `!p` list, bound → a page of heads · `!c` code → `LinesRow` · `!u` → the first code package that
//! the upgrade has not indexed.
//! Invariant: between entries, the lists hold exactly the heads that the `LinesRow`s name.
//!
//! Heads are stored in pages, because every start moves one. With a key for each head, the search
//! for the next one would step over the store's tombstones of all those moves.

use std::collections::BTreeMap;

use bessemer_model::work::Priority;
use bessemer_model::{CodeId, Millis, PoolName, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_priority, take_priority};
use crate::fault::{DecodeError, Fault};
use crate::tables::code::CodeRow;
use crate::tables::prefixes::{index, row};
use crate::tables::read;
use crate::tables::task::TaskRow;

const VERSION: u8 = 1;

/// The workers of the project with this number, or the cluster's runners.
pub(crate) type Fleet = Option<u64>;

/// Runners of one kind can run the same code packages.
pub(crate) type Kind = [u8; 16];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Line {
    pub priority: Priority,
    pub pool: PoolName,
    pub is_keyed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Head {
    /// The turn of the task's key, or else `since`.
    pub order: u64,
    pub task: TaskId,
    pub code: CodeId,
    pub since: Millis,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct List {
    pub fleet: Fleet,
    pub project: u64,
    pub line: Line,
    /// Kinds of runners that are known to run none of its tasks, in ascending order.
    pub refusers: Vec<Kind>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ListRow {
    /// Ascending. Each names the page with the heads up to it.
    pub bounds: Vec<Head>,
    /// The heads after the last bound.
    pub last: Vec<Head>,
}

/// What a code package's row says about all of its lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Conditions {
    pub project: u64,
    pub on_workers: bool,
    may_begin: bool,
    /// Its tasks without a key wait for their batch to fill.
    is_filling: bool,
    /// The newest revision and that of the last move, which decide what its tasks need of a runner.
    revisions: [u32; 2],
}

/// Where a line's head is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listing {
    pub head: Head,
    pub refusers: Vec<Kind>,
}

/// Exists while tasks of the code package wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LinesRow {
    pub conditions: Conditions,
    /// At least all lines that have a head, or else only `Line::all`. A line has a listing exactly
    /// if `conditions` admit it.
    pub lines: BTreeMap<Line, Option<Listing>>,
}

pub(crate) fn fleet_of(code: &CodeRow) -> Fleet {
    code.on_workers.then_some(code.project)
}

/// Begins the keys of a fleet's lists.
pub(crate) fn fleet_prefix(fleet: Fleet) -> Vec<u8> {
    start_key(fleet).finish()
}

pub(crate) fn pool_prefix(fleet: Fleet, pool: &PoolName) -> Vec<u8> {
    let mut writer = start_key(fleet);
    writer.text(pool.as_str());
    writer.finish()
}

fn start_key(fleet: Fleet) -> Writer {
    let mut writer = Writer::with_capacity(48);
    writer.raw(index::LINE_LIST.bytes());
    writer.option_var(fleet);
    writer
}

pub(crate) fn page_key(list_key: &[u8], bound: &Head) -> Vec<u8> {
    let mut writer = Writer::with_capacity(list_key.len() + 34);
    writer.raw(row::LINE_PAGE.bytes());
    writer.raw(list_key);
    Head::put(&mut writer, bound);
    writer.finish()
}

pub(crate) fn lines_key(code: CodeId) -> Vec<u8> {
    [row::LINES.bytes(), &code.0.to_be_bytes()].concat()
}

pub(crate) fn find_lines(rows: &dyn KvRead, code: CodeId) -> Result<Option<LinesRow>, Fault> {
    read(rows, Table::Row, &lines_key(code), LinesRow::decode)
}

pub(crate) fn get_page(
    rows: &dyn KvRead,
    list_key: &[u8],
    bound: &Head,
) -> Result<Vec<Head>, Fault> {
    let key = page_key(list_key, bound);
    let page = read(rows, Table::Row, &key, ListRow::decode)?;
    Ok(page.ok_or_else(|| Fault::corrupt("a page of heads is missing", key))?.last)
}

fn put_kinds(writer: &mut Writer, kinds: &[Kind]) {
    writer.list(kinds, |writer, kind| writer.raw(kind));
}

impl Line {
    pub fn of(task: &TaskRow) -> Line {
        let is_keyed = !task.flow.key.is_empty();
        Line { priority: task.priority, pool: task.pool.clone(), is_keyed }
    }

    /// Stands for all lines of a code package that has too many. No pool has its name.
    pub fn all() -> Line {
        Line { priority: Priority::Low, pool: PoolName::new(""), is_keyed: false }
    }

    pub fn is_all(&self) -> bool {
        self.pool.as_str().is_empty()
    }
}

impl Head {
    pub fn unkeyed(code: CodeId, task: TaskId, since: Millis) -> Head {
        Head { order: since.0, task, code, since }
    }

    fn put(writer: &mut Writer, head: &Head) {
        for number in [head.order, head.task.0, head.code.0, head.since.0] {
            writer.fixed(number);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Head, DecodeError> {
        Ok(Head {
            order: reader.fixed()?,
            task: TaskId(reader.fixed()?),
            code: CodeId(reader.fixed()?),
            since: Millis(reader.fixed()?),
        })
    }
}

impl List {
    /// Begins the keys of all lists with the same fleet, pool and refusers.
    pub fn refusers_prefix(&self) -> Vec<u8> {
        self.start_key().finish()
    }

    fn start_key(&self) -> Writer {
        let mut writer = start_key(self.fleet);
        writer.text(self.line.pool.as_str());
        put_kinds(&mut writer, &self.refusers);
        writer
    }

    pub fn key(&self) -> Vec<u8> {
        let mut writer = self.start_key();
        writer.var(self.project);
        put_priority(&mut writer, self.line.priority);
        writer.u8(self.line.is_keyed.into());
        writer.finish()
    }

    pub fn from_key(key: &[u8]) -> Result<List, DecodeError> {
        let mut reader = Reader::new("key of a list of heads", key);
        reader.raw(index::LINE_LIST.len())?;
        let (fleet, pool) = (reader.option_var()?, PoolName::new(reader.text()?));
        let (refusers, project) = (reader.list(Reader::array)?, reader.var()?);
        let line = Line { pool, priority: take_priority(&mut reader)?, is_keyed: reader.flag()? };
        reader.end()?;
        Ok(List { fleet, project, line, refusers })
    }
}

/// A page is stored as a list without bounds.
impl ListRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(8 + 32 * (self.bounds.len() + self.last.len()));
        writer.u8(VERSION);
        writer.list(&self.bounds, Head::put);
        writer.list(&self.last, Head::put);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ListRow, DecodeError> {
        let mut reader = Reader::new("list of heads", bytes);
        reader.version(VERSION)?;
        let row = ListRow { bounds: reader.list(Head::take)?, last: reader.list(Head::take)? };
        reader.end()?;
        Ok(row)
    }
}

impl Conditions {
    pub fn of(code: &CodeRow) -> Conditions {
        Conditions {
            project: code.project,
            on_workers: code.on_workers,
            may_begin: code.may_begin(),
            is_filling: code.fills_until().is_some(),
            revisions: [code.revision, code.revision_for(0)],
        }
    }

    /// Whether the line's head may start.
    pub fn admit(&self, line: &Line) -> bool {
        self.may_begin && (line.is_keyed || line.is_all() || !self.is_filling)
    }
}

impl LinesRow {
    /// The list in which a line of this row has the listing.
    pub fn list(&self, line: &Line, listing: &Listing) -> List {
        let Conditions { project, on_workers, .. } = self.conditions;
        let (line, refusers) = (line.clone(), listing.refusers.clone());
        List { fleet: on_workers.then_some(project), project, line, refusers }
    }

    pub fn listings(&self) -> impl Iterator<Item = (&Line, &Listing)> {
        self.lines.iter().filter_map(|(line, listing)| Some((line, listing.as_ref()?)))
    }

    pub fn encode(&self) -> Vec<u8> {
        let Conditions { project, on_workers, may_begin, is_filling, revisions } = self.conditions;
        let mut writer = Writer::with_capacity(80);
        writer.u8(VERSION);
        writer.var(project);
        writer.raw(&[on_workers, may_begin, is_filling].map(u8::from));
        revisions.iter().for_each(|revision| writer.var((*revision).into()));
        writer.var(self.lines.len() as u64);
        for (line, listing) in &self.lines {
            put_priority(&mut writer, line.priority);
            writer.text(line.pool.as_str());
            writer.u8(line.is_keyed.into());
            writer.option(listing.as_ref(), |writer, listing| {
                Head::put(writer, &listing.head);
                put_kinds(writer, &listing.refusers);
            });
        }
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<LinesRow, DecodeError> {
        let mut reader = Reader::new("lines of a code", bytes);
        reader.version(VERSION)?;
        let conditions = Conditions {
            project: reader.var()?,
            on_workers: reader.flag()?,
            may_begin: reader.flag()?,
            is_filling: reader.flag()?,
            revisions: [reader.var32()?, reader.var32()?],
        };
        let lines = reader.list(|reader| {
            let line = Line {
                priority: take_priority(reader)?,
                pool: PoolName::new(reader.text()?),
                is_keyed: reader.flag()?,
            };
            let listing = reader.option(|reader| {
                Ok(Listing { head: Head::take(reader)?, refusers: reader.list(Reader::array)? })
            })?;
            Ok((line, listing))
        })?;
        if !lines.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(reader.malformed());
        }
        reader.end()?;
        Ok(LinesRow { conditions, lines: lines.into_iter().collect() })
    }
}
