//! Runners. `N` id → row. `>` id → the row of a departed runner, with only its counters.
//! `^` id → a worker's `FunctionId`s, ascending. It exists as long as that worker's `N` row.

use std::collections::BTreeMap;

use bessemer_model::work::shared::{OpenSlot, Process};
use bessemer_model::work::worker::{FunctionId, WorkerOffer};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{Capabilities, Resources, SharedSlots};
use bessemer_model::{CodeId, Millis, PoolName, RunnerId};
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::resources::{RESOURCES, put_beyond_memory, take_beyond_memory};
use crate::codec::security::{put_list_field, take_list_field};
use crate::codec::work_fields::{put_capabilities, take_capabilities};
use crate::fault::DecodeError;
use crate::tables::ahead::Lookahead;
use crate::tables::prefixes::row;
use crate::tables::task::TaskRow;

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added, after those of the capabilities.
const DRAINED: u8 = 4;
const JOINED_AT: u8 = 5;
/// Added by format 3.
const MEMORY_USED_MIB: u8 = 20;
/// Added by format 4.
const SHARED: u8 = 35;
/// Added by format 5.
const GRACE: u8 = 131;
const SHARES_GRACES: u8 = 132;
const MIXED: u8 = 141;
/// Added by format 6.
const RENEWED_AT: u8 = 211;
/// Once for each shared slot, if any of them has resources besides memory.
const SLOT_RESOURCES: u8 = 242;
const AHEAD: u8 = 212;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunnerRow {
    /// Grows each time it is lost: what it says of before counts no more.
    pub incarnation: u64,
    /// Lost, and not back yet.
    pub lost: bool,
    /// Of its present start.
    pub boot: u64,
    /// How often it joined: grows with each sign of life.
    pub joins: u64,
    pub slots: u32,
    /// Slots with a task in them, by number of its project; never 0. Only assignments ahead make them
    /// more than `slots`.
    pub tasks: BTreeMap<u64, u32>,
    /// Whose tasks it takes.
    pub pools: Vec<PoolName>,
    /// As of its newest join; `None` if that did not report them.
    pub capabilities: Option<Capabilities>,
    /// An operator drained it: it gets no tasks. Joins and losses leave this as it is.
    /// For a worker, it means that its version is paused.
    pub drained: bool,
    /// Log time of its newest join; `None` if that was below cluster version 2.
    pub joined_at: Option<Millis>,
    /// The sum of `TaskRow::resources` over its used slots.
    pub requested: Resources,
    /// Each counts once in `tasks`.
    pub shared: SharedSlots,
    /// Set while it is lost and graces may keep attempts: the shortest of those graces.
    pub grace: Option<Millis>,
    /// An attempt with a fixed grace has been in a shared slot since the runner last had no such slot.
    pub shares_graces: bool,
    /// The highest `GraceRequest::clock` of its present start, so no grant was for a later one.
    pub renewed_at: Millis,
    pub ahead: Lookahead,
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
            requested: Resources::default(),
            shared: SharedSlots::default(),
            grace: None,
            shares_graces: false,
            renewed_at: Millis::ZERO,
            ahead: Lookahead::default(),
        }
    }
}

pub(crate) fn key(runner: &RunnerId) -> Vec<u8> {
    let mut key = row::RUNNER.to_vec();
    key.extend_from_slice(runner.as_str().as_bytes());
    key
}

pub(crate) fn departed_key(runner: &RunnerId) -> Vec<u8> {
    [row::DEPARTED_RUNNER.bytes(), runner.as_str().as_bytes()].concat()
}

pub(crate) fn functions_key(worker: &RunnerId) -> Vec<u8> {
    [row::WORKER_FUNCTIONS.bytes(), worker.as_str().as_bytes()].concat()
}

pub(crate) fn encode_functions(functions: &[FunctionId]) -> Vec<u8> {
    [&[VERSION], functions.as_flattened()].concat()
}

pub(crate) fn decode_functions(bytes: &[u8]) -> Result<&[FunctionId], DecodeError> {
    let mut reader = Reader::new("functions of a worker", bytes);
    reader.version(VERSION)?;
    let (functions, rest) = bytes[1..].as_chunks();
    if rest.is_empty() { Ok(functions) } else { Err(reader.malformed()) }
}

impl RunnerRow {
    /// Set if it is a project's worker.
    pub fn worker(&self) -> Option<&WorkerOffer> {
        self.capabilities.as_ref()?.worker.as_deref()
    }

    /// The version of a worker's code, if it reports one.
    pub fn version(&self) -> Option<&VersionId> {
        Some(&self.capabilities.as_ref()?.worker_version()?.id)
    }

    /// Whether it may hold attempts: it has a lease, or is within a grace.
    pub fn is_present(&self) -> bool {
        !self.lost || self.grace.is_some()
    }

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

    /// As `Capabilities::threads_of`.
    pub fn threads(&self) -> u32 {
        Capabilities::threads_of(self.capabilities.as_ref())
    }

    /// Whether one of its shared slots takes another task.
    pub fn may_share(&self) -> bool {
        self.shared.vacancies() > 0 && self.used() <= self.offered()
    }

    /// Whether some task fits, in a free slot or a shared one.
    pub fn has_vacancy(&self) -> bool {
        self.has_room() || self.may_share()
    }

    /// Whether a slot is free.
    pub fn has_room(&self) -> bool {
        !self.lost
            && !self.drained
            && (self.used() < self.slots || mutants::on(Mutant::SlotsNotCounted))
    }

    /// The pool that it serves, if that is but one. A worker's slots belong to no pool of the cluster.
    pub fn only_pool(&self) -> Option<&PoolName> {
        self.pools.first().filter(|_| self.pools.len() == 1 && self.worker().is_none())
    }

    /// The task takes a free slot.
    pub fn take(&mut self, task: &TaskRow) {
        self.requested.add(&task.resources);
        *self.tasks.entry(task.project).or_default() += 1;
    }

    /// A slot is free again.
    pub fn give_back(&mut self, project: u64, resources: &Resources) {
        if !resources.is_empty() {
            assert!(resources.fits_in(&self.requested), "its resources were counted");
            self.requested = self.requested.without(resources);
        }
        let tasks = self.tasks.get_mut(&project).expect("what it has was counted");
        *tasks -= 1;
        if *tasks == 0 {
            self.tasks.remove(&project);
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(192);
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
        writer.number_field(MEMORY_USED_MIB, self.requested.memory_mib().into(), 0);
        put_list_field(&mut writer, SHARED, &self.shared.0, put_slot);
        writer.field(GRACE, self.grace.map(|grace| grace.0), Writer::var);
        writer.flag_field(SHARES_GRACES, self.shares_graces);
        let mixed = self.shared.0.iter().filter(|slot| slot.mixed.is_some());
        let classes = mixed.flat_map(|slot| slot.classes().map(|(of, n)| [slot.number, of, n]));
        put_list_field(&mut writer, MIXED, &Vec::from_iter(classes), |writer, class| {
            class.iter().for_each(|number| writer.var((*number).into()));
        });
        writer.number_field(RENEWED_AT, self.renewed_at.0, 0);
        self.ahead.put_field(&mut writer, AHEAD);
        put_beyond_memory(&mut writer, RESOURCES, &self.requested);
        let slots = || self.shared.0.iter().map(|slot| &slot.resources);
        if slots().any(|it| !it.beyond_memory().is_empty()) {
            for resources in slots() {
                writer.u8(SLOT_RESOURCES);
                put_beyond_memory(&mut writer, RESOURCES, resources);
            }
        }
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<RunnerRow, DecodeError> {
        let mut reader = Reader::new("runner row", bytes);
        reader.version(VERSION)?;
        let mut row = RunnerRow {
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
            requested: u32::try_from(reader.number_field(MEMORY_USED_MIB, 0)?)
                .map(Resources::memory)
                .map_err(|_| reader.malformed())?,
            shared: take_shared(&mut reader)?,
            grace: reader.field(GRACE, Reader::var)?.map(Millis),
            shares_graces: reader.flag_field(SHARES_GRACES)?,
            renewed_at: Millis::ZERO,
            ahead: Lookahead::default(),
        };
        take_mixed(&mut reader, &mut row.shared)?;
        row.renewed_at = Millis(reader.number_field(RENEWED_AT, 0)?);
        row.ahead = Lookahead::take_field(&mut reader, AHEAD)?;
        take_beyond_memory(&mut reader, RESOURCES, &mut row.requested)?;
        take_slot_resources(&mut reader, &mut row.shared)?;
        reader.end()?;
        Ok(row)
    }
}

fn put_slot(writer: &mut Writer, slot: &OpenSlot) {
    for number in [slot.number, slot.concurrency, slot.tasks, slot.resources.memory_mib()] {
        writer.var(number.into());
    }
    writer.var(slot.opened_at.0);
    writer.var(slot.process.project);
    writer.option(slot.process.revision.as_ref(), |writer, (code, revision)| {
        writer.var(code.0);
        writer.var((*revision).into());
    });
    writer.option(slot.process.pool.as_ref(), |writer, pool| writer.text(pool.as_str()));
}

fn take_shared(reader: &mut Reader<'_>) -> Result<SharedSlots, DecodeError> {
    let slots = take_list_field(reader, SHARED, |reader| {
        Ok(OpenSlot {
            number: reader.var32()?,
            concurrency: reader.var32()?,
            mixed: None,
            tasks: reader.var32()?,
            resources: Resources::memory(reader.var32()?),
            opened_at: Millis(reader.var()?),
            process: Process {
                project: reader.var()?,
                revision: reader.option(|reader| Ok((CodeId(reader.var()?), reader.var32()?)))?,
                pool: reader.option(|reader| reader.text().map(PoolName::new))?,
            },
        })
    })?;
    Ok(SharedSlots(slots))
}

/// Adds the counts of the mixed slots, and then checks all slots.
fn take_mixed(reader: &mut Reader<'_>, slots: &mut SharedSlots) -> Result<(), DecodeError> {
    let classes = take_list_field(reader, MIXED, |reader| {
        Ok([reader.var32()?, reader.var32()?, reader.var32()?])
    })?;
    if !classes.is_sorted_by(|a, b| a[..2] < b[..2]) {
        return Err(reader.malformed());
    }
    for [number, concurrency, tasks] in classes {
        let slot = slots.0.iter_mut().find(|slot| slot.number == number);
        let slot = slot.ok_or_else(|| reader.malformed())?;
        slot.mixed.get_or_insert_default().insert(concurrency, tasks);
    }
    let adds_up = |slot: &OpenSlot| {
        // Tasks that are assigned ahead exceed the concurrency of a slot that is not mixed.
        let tasks_max = |concurrency| if slot.mixed.is_some() { concurrency } else { u32::MAX };
        slot.classes().all(|(concurrency, tasks)| (1..=tasks_max(concurrency)).contains(&tasks))
            && slot.classes().map(|(_, tasks)| u64::from(tasks)).sum::<u64>()
                == u64::from(slot.tasks)
    };
    let is_valid = slots.0.is_sorted_by(|a, b| a.number < b.number) && slots.0.iter().all(adds_up);
    if is_valid { Ok(()) } else { Err(reader.malformed()) }
}

fn take_slot_resources(
    reader: &mut Reader<'_>,
    slots: &mut SharedSlots,
) -> Result<(), DecodeError> {
    let (mut marked, mut has_any) = (0, false);
    for slot in &mut slots.0 {
        reader.field(SLOT_RESOURCES, |reader| {
            marked += 1;
            take_beyond_memory(reader, RESOURCES, &mut slot.resources)
        })?;
        has_any |= !slot.resources.beyond_memory().is_empty();
    }
    let expected = if has_any { slots.0.len() } else { 0 };
    if marked == expected { Ok(()) } else { Err(reader.malformed()) }
}

fn take_tasks(reader: &mut Reader<'_>) -> Result<BTreeMap<u64, u32>, DecodeError> {
    let listed = reader.list(|reader| Ok((reader.fixed()?, reader.var32()?)))?;
    let is_well = listed.windows(2).all(|two| two[0].0 < two[1].0)
        && listed.iter().all(|(_, tasks)| *tasks > 0);
    if is_well { Ok(listed.into_iter().collect()) } else { Err(reader.malformed()) }
}
