//! Reads of pools: their runners, what is set for them, and how they stand.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bessemer_model::limits::POOLS_MAX;
use bessemer_model::work::{Capabilities, PoolSettings, Reserved, Resources, Standing};
use bessemer_model::{Millis, PoolName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
pub use crate::pool::lookup::{admits, limits, project_only};
use crate::pool::standing::standing;
use crate::queries::read_demand::{self, Demand};
use crate::runner::lookup::runners;
use crate::tables::pool::PoolRow;
use crate::tables::prefixes::row;

/// Pools that are listed only because work waits for them. Any project can invent such names.
const UNDECLARED_POOLS_MAX: usize = 100;

/// A pool that has runners, settings or work.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PoolView {
    /// Runners that serve it. One that serves several pools counts in each.
    pub runners: BTreeMap<RunnerId, Slots>,
    /// It has runners or settings. Otherwise only the projects that use its name may learn it.
    pub is_declared: bool,
    pub demand: Demand,
    /// What its undrained runners offer, and what the tasks of all its runners request.
    pub offered: Resources,
    pub requested: Resources,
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
        self.is_declared |= other.is_declared;
        self.demand.merge(other.demand);
        self.offered.add(&other.offered);
        self.requested.add(&other.requested);
        self.settings.reserved.extend(other.settings.reserved);
        self.settings.start_within = self.settings.start_within.or(other.settings.start_within);
        self.settings.limits = self.settings.limits.or(other.settings.limits);
        self.settings.project_only =
            self.settings.project_only.take().or(other.settings.project_only);
        self.punctual += other.punctual;
        self.late += other.late;
    }
}

/// Pools by name, as one group has them.
pub type Pools = BTreeMap<PoolName, PoolView>;

fn rows(view: &dyn KvRead) -> Result<Vec<(PoolName, PoolRow)>, Fault> {
    let mut rows = Vec::new();
    each(
        view,
        Table::Row,
        row::POOL.bytes(),
        &Page::first(POOLS_MAX as usize),
        &mut |key, value| {
            rows.push((String::from_utf8_lossy(&key[1..]).into_owned(), PoolRow::decode(value)));
        },
    )?;
    rows.into_iter().map(|(name, row)| Ok((PoolName::new(name), row?))).collect()
}

/// All of them, with their demand at log time `now`.
pub fn pools(view: &dyn KvRead, now: Millis) -> Result<Pools, Fault> {
    let mut pools = Pools::new();
    for runner in runners(view)?.into_iter().filter(|runner| !runner.lost) {
        let slots = Slots { all: runner.offered(), used: runner.used };
        let total = Capabilities::total_of(runner.capabilities.as_ref().filter(|_| slots.all > 0));
        for pool in runner.pools {
            let pool = pools.entry(pool).or_default();
            pool.runners.insert(runner.id.clone(), slots);
            pool.offered.add(&total);
            pool.requested.add(&runner.requested);
        }
    }
    for (name, row) in rows(view)? {
        let PoolRow { reserved, start_within, punctual, late, limits, project_only } = row;
        let reserved = reserved.into_values().map(|(project, slots)| Reserved { project, slots });
        let settings =
            PoolSettings { reserved: reserved.collect(), start_within, limits, project_only };
        let set = PoolView { settings, punctual, late, ..PoolView::default() };
        pools.entry(name).or_default().add(set);
    }
    let declared: Vec<PoolName> = pools.keys().cloned().collect();
    let mut demands = read_demand::of_all(view, &declared, now)?;
    for (name, pool) in &mut pools {
        (pool.is_declared, pool.demand) = (true, demands.remove(name).unwrap_or_default());
    }
    let mut others: Vec<_> = demands.into_iter().collect();
    others.sort_by_key(|(_, demand)| Reverse(demand.waiting));
    for (name, demand) in others.into_iter().take(UNDECLARED_POOLS_MAX) {
        pools.insert(name, PoolView { demand, ..PoolView::default() });
    }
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
