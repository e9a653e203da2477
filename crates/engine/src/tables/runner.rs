//! Runners. `N` id → row. `>` id → the row of a departed runner, with only its counters.

use std::collections::BTreeMap;

use bessemer_model::work::Capabilities;
use bessemer_model::{Millis, PoolName, RunnerId};
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work_fields::{put_capabilities, take_capabilities};
use crate::fault::DecodeError;
use crate::tables::task::TaskRow;

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added, after those of the capabilities.
const DRAINED: u8 = 4;
const JOINED_AT: u8 = 5;
/// Added by format 3.
const MEMORY_USED_MIB: u8 = 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RunnerRow {
    /// Grows each time it is lost: what it says of before counts no more.
    pub incarnation: u64,
    /// Lost, and not back yet.
    pub lost: bool,
    /// Of its present start.
    pub boot: u64,
    /// How often it joined: grows with each sign of life.
    pub joins: u64,
    pub slots: u32,
    /// Slots with a task in them, by number of its project; never 0, and in all never more than `slots` were when the
    /// newest was placed.
    pub tasks: BTreeMap<u64, u32>,
    /// Whose tasks it takes.
    pub pools: Vec<PoolName>,
    /// As of its newest join; `None` if that did not report them.
    pub capabilities: Option<Capabilities>,
    /// An operator drained it: it gets no tasks. Joins and losses leave this as it is.
    pub drained: bool,
    /// Log time of its newest join; `None` if that was below cluster version 2.
    pub joined_at: Option<Millis>,
    /// The sum of `TaskRow::memory_mib` over the tasks that it holds.
    pub memory_used_mib: u32,
}

/// One that never joined: as if it was lost before its first incarnation.
impl Default for RunnerRow {
    fn default() -> RunnerRow {
        let (tasks, pools, capabilities) = Default::default();
        RunnerRow {
            incarnation: 0,
            lost: true,
            boot: 0,
            joins: 0,
            slots: 0,
            tasks,
            pools,
            capabilities,
            drained: false,
            joined_at: None,
            memory_used_mib: 0,
        }
    }
}

pub(crate) fn key(runner: &RunnerId) -> Vec<u8> {
    let mut key = vec![b'N'];
    key.extend_from_slice(runner.as_str().as_bytes());
    key
}

pub(crate) fn departed_key(runner: &RunnerId) -> Vec<u8> {
    [b">", runner.as_str().as_bytes()].concat()
}

impl RunnerRow {
    /// Whether its newest join announced a stop. Never below cluster version 3.
    pub fn is_stopping(&self) -> bool {
        self.capabilities.as_ref().is_some_and(|known| known.stopping)
    }

    pub fn used(&self) -> u32 {
        self.tasks.values().sum()
    }

    /// Slots that tasks may be assigned to, used ones included.
    pub fn offered(&self) -> u32 {
        if self.drained { 0 } else { self.slots }
    }

    /// Whether one more task fits.
    pub fn has_room(&self) -> bool {
        !self.lost
            && !self.drained
            && (self.used() < self.slots || mutants::on(Mutant::SlotsNotCounted))
    }

    /// The pool that it serves, if that is but one.
    pub fn only_pool(&self) -> Option<&PoolName> {
        self.pools.first().filter(|_| self.pools.len() == 1)
    }

    /// It has one task more.
    pub fn take(&mut self, task: &TaskRow) {
        self.memory_used_mib += task.memory_mib;
        *self.tasks.entry(task.project).or_default() += 1;
    }

    /// It has one less.
    pub fn give_back(&mut self, task: &TaskRow) {
        self.memory_used_mib =
            self.memory_used_mib.checked_sub(task.memory_mib).expect("its memory was counted");
        let tasks = self.tasks.get_mut(&task.project).expect("what it has was counted");
        *tasks -= 1;
        if *tasks == 0 {
            self.tasks.remove(&task.project);
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.incarnation);
        writer.u8(u8::from(self.lost));
        writer.fixed(self.boot);
        writer.var(self.joins);
        writer.var(u64::from(self.slots));
        let tasks: Vec<(&u64, &u32)> = self.tasks.iter().collect();
        writer.list(&tasks, |writer, (project, tasks)| {
            writer.fixed(**project);
            writer.var(u64::from(**tasks));
        });
        writer.var(self.pools.len() as u64);
        for pool in &self.pools {
            writer.text(pool.as_str());
        }
        put_capabilities(&mut writer, self.capabilities.as_ref());
        writer.flag_field(DRAINED, self.drained);
        writer.field(JOINED_AT, self.joined_at.map(|at| at.0), Writer::var);
        writer.number_field(MEMORY_USED_MIB, self.memory_used_mib.into(), 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<RunnerRow, DecodeError> {
        let mut reader = Reader::new("runner row", bytes);
        reader.version(VERSION)?;
        let row = RunnerRow {
            incarnation: reader.var()?,
            lost: reader.flag()?,
            boot: reader.fixed()?,
            joins: reader.var()?,
            slots: reader.var32()?,
            tasks: take_tasks(&mut reader)?,
            pools: reader.list(|reader| reader.text().map(PoolName::new))?,
            capabilities: take_capabilities(&mut reader)?,
            drained: reader.flag_field(DRAINED)?,
            joined_at: reader.field(JOINED_AT, Reader::var)?.map(Millis),
            memory_used_mib: u32::try_from(reader.number_field(MEMORY_USED_MIB, 0)?)
                .map_err(|_| reader.malformed())?,
        };
        reader.end()?;
        Ok(row)
    }
}

fn take_tasks(reader: &mut Reader<'_>) -> Result<BTreeMap<u64, u32>, DecodeError> {
    let listed = reader.list(|reader| Ok((reader.fixed()?, reader.var32()?)))?;
    let is_well = listed.windows(2).all(|two| two[0].0 < two[1].0)
        && listed.iter().all(|(_, tasks)| *tasks > 0);
    if is_well { Ok(listed.into_iter().collect()) } else { Err(reader.malformed()) }
}
