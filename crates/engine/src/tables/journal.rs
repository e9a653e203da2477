//! Journals of durable steps, added by format 4.
//!
//! Table `Row`: `*j` run → journal · `*n` journal's number, name → index.
//! Table `Body`: journal's number, index → step.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bessemer_model::TaskId;
use bessemer_model::work::step::Step;
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::step::{put_step, take_step};
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::row;
use crate::tables::{end_of, number_at, read};

const VERSION: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalRow {
    pub run: TaskId,
    pub project: u64,
    /// Of its steps' keys. A replaced task can get a new journal before the old steps are gone.
    pub number: u64,
    /// Kept tasks that have `TaskSteps::has_journal`.
    pub tries: u64,
    /// The unfinished try that may write.
    pub current: Option<TaskId>,
    pub steps: u32,
    pub bytes: u64,
}

/// A task group's link to the wait for it. It may outlive the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Waiter {
    pub run: TaskId,
    pub number: u64,
    pub index: u32,
}

pub(crate) fn key(run: TaskId) -> Vec<u8> {
    [row::JOURNAL.bytes(), &run.0.to_be_bytes()].concat()
}

pub(crate) fn name_key(number: u64, name: &str) -> Vec<u8> {
    [row::STEP_NAME.bytes(), &number.to_be_bytes(), name.as_bytes()].concat()
}

pub(crate) fn step_key(number: u64, index: u32) -> Vec<u8> {
    [number.to_be_bytes(), u64::from(index).to_be_bytes()].concat()
}

pub(crate) fn find(view: &dyn KvRead, run: TaskId) -> Result<Option<JournalRow>, Fault> {
    read(view, Table::Row, &key(run), JournalRow::decode)
}

/// The journal of a task that has one.
pub fn stored(view: &dyn KvRead, run: TaskId) -> Result<JournalRow, Fault> {
    find(view, run)?.ok_or_else(|| Fault::corrupt("a journal is missing", key(run)))
}

pub(crate) fn step_at(view: &dyn KvRead, number: u64, index: u32) -> Result<Step, Fault> {
    let key = step_key(number, index);
    read(view, Table::Body, &key, decode_step)?
        .ok_or_else(|| Fault::corrupt("a step is missing", key))
}

pub(crate) fn encode_step(step: &Step) -> Vec<u8> {
    let mut writer = Writer::with_capacity(step.bytes() as usize);
    writer.u8(VERSION);
    put_step(&mut writer, step);
    writer.finish()
}

pub(crate) fn decode_step(bytes: &[u8]) -> Result<Step, DecodeError> {
    let mut reader = Reader::new("step row", bytes);
    reader.version(VERSION)?;
    let step = take_step(&mut reader)?;
    reader.end()?;
    Ok(step)
}

impl JournalRow {
    /// What it adds to `WorkUsage::step_bytes`.
    pub fn active_bytes(&self) -> u64 {
        if self.current.is_some() { self.bytes } else { 0 }
    }

    /// The names of its entries. It reads no value.
    pub fn names(&self, view: &dyn KvRead) -> Result<BTreeSet<Box<str>>, Fault> {
        let (prefix, mut names) = (name_key(self.number, ""), BTreeSet::new());
        view.scan(Table::Row, &prefix, &end_of(&prefix), &mut |key, _| {
            names.insert(String::from_utf8_lossy(&key[prefix.len()..]).into());
            ControlFlow::Continue(())
        })?;
        Ok(names)
    }

    /// The step with its index.
    pub fn named(&self, view: &dyn KvRead, name: &str) -> Result<Option<(u32, Step)>, Fault> {
        let Some(value) = view.get(Table::Row, &name_key(self.number, name))? else {
            return Ok(None);
        };
        let index = number_at(&value, 0)? as u32;
        Ok(Some((index, step_at(view, self.number, index)?)))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(48);
        writer.u8(VERSION);
        for number in [self.run.0, self.project, self.number, self.tries] {
            writer.var(number);
        }
        writer.option_var(self.current.map(|task| task.0));
        writer.var(self.steps.into());
        writer.var(self.bytes);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<JournalRow, DecodeError> {
        let mut reader = Reader::new("journal row", bytes);
        reader.version(VERSION)?;
        let row = JournalRow {
            run: TaskId(reader.var()?),
            project: reader.var()?,
            number: reader.var()?,
            tries: reader.var()?,
            current: reader.option_var()?.map(TaskId),
            steps: reader.var32()?,
            bytes: reader.var()?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl Waiter {
    pub fn put(writer: &mut Writer, waiter: Waiter) {
        writer.var(waiter.run.0);
        writer.var(waiter.number);
        writer.var(waiter.index.into());
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Waiter, DecodeError> {
        Ok(Waiter { run: TaskId(reader.var()?), number: reader.var()?, index: reader.var32()? })
    }
}
