//! Reads of pools: their runners, what is set for them, and how they stand.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bessemer_model::limits::POOLS_MAX;
use bessemer_model::work::{PoolSettings, Reserved, RunnerMemory, Standing, TaskLimits};
use bessemer_model::{CodeId, PoolName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::pool::standing::standing;
use crate::read_monitoring::{WAITING_LINES_MAX, first_waiting};
use crate::read_work::{Page, each, runners};
use crate::tables::code::{self, CodeRow};
use crate::tables::pool::{self, PoolRow};
use crate::tables::{end_of, number_at, read, task};

/// Counting costs as much as there is to count: ours.
const WAITING_SEEN_MAX: usize = 10_000;
const CODE_SEEN_MAX: u64 = 64;

/// A pool that runners serve, or for which something is set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PoolView {
    /// Runners that serve it. One that serves several pools counts in each.
    pub runners: BTreeMap<RunnerId, Slots>,
    /// Tasks that wait for it. A lower bound once `WAITING_SEEN_MAX` had to be counted one by one.
    pub waiting: u64,
    /// Memory that its undrained runners offer, and that the tasks of all its runners declare.
    pub memory_mib: u64,
    pub memory_used_mib: u64,
    pub settings: PoolSettings,
    /// Tasks that began within `start_within`, and that did not.
    pub punctual: u64,
    pub late: u64,
}

/// Those of a runner, and how many of them have a task in them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slots {
    pub all: u32,
    pub used: u32,
}

impl std::ops::AddAssign for Slots {
    fn add_assign(&mut self, other: Slots) {
        self.all += other.all;
        self.used += other.used;
    }
}

impl PoolView {
    /// Of all its runners.
    pub fn slots(&self) -> Slots {
        let mut sum = Slots::default();
        self.runners.values().for_each(|slots| sum += *slots);
        sum
    }

    /// Adds what another group has of the same pool.
    pub fn add(&mut self, other: PoolView) {
        for (runner, slots) in other.runners {
            *self.runners.entry(runner).or_default() += slots;
        }
        self.waiting += other.waiting;
        self.memory_mib += other.memory_mib;
        self.memory_used_mib += other.memory_used_mib;
        self.settings.reserved.extend(other.settings.reserved);
        self.settings.start_within = self.settings.start_within.or(other.settings.start_within);
        self.settings.limits = self.settings.limits.or(other.settings.limits);
        self.punctual += other.punctual;
        self.late += other.late;
    }
}

/// Pools by name, as one group has them.
pub type Pools = BTreeMap<PoolName, PoolView>;

fn rows(view: &dyn KvRead) -> Result<Vec<(PoolName, PoolRow)>, Fault> {
    let mut rows = Vec::new();
    each(view, Table::Row, pool::ALL, &Page::first(POOLS_MAX as usize), &mut |key, value| {
        rows.push((String::from_utf8_lossy(&key[1..]).into_owned(), PoolRow::decode(value)));
    })?;
    rows.into_iter().map(|(name, row)| Ok((PoolName::new(name), row?))).collect()
}

/// The limits per task that are set for a pool.
pub fn limits(view: &dyn KvRead, name: &PoolName) -> Result<TaskLimits, Fault> {
    Ok(read(view, Table::Row, &pool::key(name), PoolRow::decode)?.unwrap_or_default().limits)
}

/// All of them.
pub fn pools(view: &dyn KvRead) -> Result<Pools, Fault> {
    let mut pools = Pools::new();
    for runner in runners(view)?.into_iter().filter(|runner| !runner.lost) {
        let slots = Slots { all: runner.offered(), used: runner.used };
        let memory = RunnerMemory::of(runner.capabilities.as_ref().filter(|_| slots.all > 0));
        for pool in runner.pools {
            let pool = pools.entry(pool).or_default();
            pool.runners.insert(runner.id.clone(), slots);
            pool.memory_mib += u64::from(memory.total_mib);
            pool.memory_used_mib += u64::from(runner.memory_used_mib);
        }
    }
    for (name, row) in rows(view)? {
        let PoolRow { reserved, start_within, punctual, late, limits } = row;
        let reserved = reserved.into_values().map(|(project, slots)| Reserved { project, slots });
        let settings = PoolSettings { reserved: reserved.collect(), start_within, limits };
        let set = PoolView { settings, punctual, late, ..PoolView::default() };
        pools.entry(name).or_default().add(set);
    }
    count_waiting(view, &mut pools)?;
    Ok(pools)
}

/// Counts index keys. After `CODE_SEEN_MAX` keys of a code whose tasks all wait for one pool, it
/// takes the rest from the code's row instead.
fn count_waiting(view: &dyn KvRead, pools: &mut Pools) -> Result<(), Fault> {
    let mut add = |key: &[u8], count: u64| {
        // Names that only tasks know are their projects' business.
        let pool = task::waits_for(key).and_then(|name| pools.get_mut(&PoolName::new(name)));
        pool.into_iter().for_each(|pool| pool.waiting += count);
    };
    let (mut from, to) = (task::WAITING.to_vec(), end_of(task::WAITING));
    let (mut seen, mut current, mut seen_of_code) = (0, None, 0);
    while seen < WAITING_SEEN_MAX {
        let mut stopped_at = None;
        view.scan(Table::Index, &from, &to, &mut |key, _| {
            let code = number_at(key, 1).ok();
            seen_of_code = if code == current { seen_of_code + 1 } else { 1 };
            (seen, current) = (seen + 1, code);
            add(key, 1);
            if seen < WAITING_SEEN_MAX && seen_of_code != CODE_SEEN_MAX {
                return ControlFlow::Continue(());
            }
            stopped_at = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        let Some(key) = stopped_at else { break };
        let id = CodeId(number_at(&key, 1)?);
        let lines = first_waiting(view, id)?;
        let has_one_pool = lines.len() < WAITING_LINES_MAX
            && lines.iter().all(|line| task::waits_for(line) == task::waits_for(&key));
        let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
        from = match row.filter(|_| has_one_pool) {
            Some(row) => {
                add(&key, row.waiting.saturating_sub(seen_of_code));
                end_of(&task::waiting_of(id))
            }
            None => [key.as_slice(), &[0]].concat(),
        };
    }
    Ok(())
}

/// How those stand of which something is reserved.
pub fn standings(view: &dyn KvRead) -> Result<BTreeMap<PoolName, Standing>, Fault> {
    let mut standings = BTreeMap::new();
    for (name, row) in rows(view)? {
        if let Some(standing) = standing(view, &name, &row)? {
            standings.insert(name, standing);
        }
    }
    Ok(standings)
}
