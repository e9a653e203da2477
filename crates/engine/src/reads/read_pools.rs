//! Reads of pools: their runners, what is set for them, and how they stand.

use std::collections::BTreeMap;

use bessemer_model::limits::POOLS_MAX;
use bessemer_model::work::{PoolSettings, Reserved, Standing};
use bessemer_model::{PoolName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::pool::standing::standing;
use crate::read_work::{Page, each, runners};
use crate::tables::pool::{self, PoolRow};
use crate::tables::task;

/// Counting costs as much as there is to count: ours.
const WAITING_SEEN_MAX: usize = 10_000;

/// A pool that runners serve, or for which something is set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PoolView {
    /// Runners that serve it. One that serves several pools counts in each.
    pub runners: BTreeMap<RunnerId, Slots>,
    /// Tasks that wait for it. No more than `WAITING_SEEN_MAX` of all pools are looked at.
    pub waiting: u64,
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

/// All of them.
pub fn pools(view: &dyn KvRead) -> Result<Pools, Fault> {
    let mut pools = Pools::new();
    for runner in runners(view)?.into_iter().filter(|runner| !runner.lost) {
        let slots = Slots { all: runner.offered(), used: runner.used };
        for pool in runner.pools {
            pools.entry(pool).or_default().runners.insert(runner.id.clone(), slots);
        }
    }
    for (name, row) in rows(view)? {
        let PoolRow { reserved, start_within, punctual, late, limits } = row;
        let reserved = reserved.into_values().map(|(project, slots)| Reserved { project, slots });
        let settings = PoolSettings { reserved: reserved.collect(), start_within, limits };
        let set = PoolView { settings, punctual, late, ..PoolView::default() };
        pools.entry(name).or_default().add(set);
    }
    each(view, Table::Index, task::WAITING, &Page::first(WAITING_SEEN_MAX), &mut |key, _| {
        // Names that only tasks know are their projects' business.
        let pool = task::waits_for(key).and_then(|name| pools.get_mut(&PoolName::new(name)));
        pool.into_iter().for_each(|pool| pool.waiting += 1);
    })?;
    Ok(pools)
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
