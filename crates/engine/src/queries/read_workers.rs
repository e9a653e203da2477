//! Reads of a project's workers, and of the functions that they run.
//!
//! Workers share the table of runners, but `read_work::runners` leaves them out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::CODES_MAX;
use bessemer_model::{CodeId, CodeName, Millis, PoolName, ProjectId, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

pub use crate::code::lookup::{batch_function_id, function_id};
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::queries::read_demand::{self, Demand};
use crate::queries::read_monitoring::first_waiting;
use crate::runner::lookup::{self, RunnerView};
pub use crate::runner::lookup::{has_function, with_runners};
use crate::tables::code::{self, CodeRow};
use crate::tables::runner::{self, RunnerRow};
use crate::tables::{number_at, read, task};

/// Pools that are listed per project, which can invent any number of names.
const POOLS_LISTED_MAX: usize = 100;

/// The number by which workers name a project; `None` if it is missing.
pub fn project_number(view: &dyn KvRead, project: &ProjectId) -> Result<Option<u64>, Fault> {
    number_of(view, project)
}

/// The project's workers that hold a lease and have loaded their functions, by ascending id.
pub fn of_project(view: &dyn KvRead, project: u64) -> Result<Vec<RunnerView>, Fault> {
    lookup::of_project(view, project).map(without_starting)
}

/// The same, and those without a lease whose tasks are within a grace.
pub fn with_disconnected(view: &dyn KvRead, project: u64) -> Result<Vec<RunnerView>, Fault> {
    lookup::with_disconnected(view, project).map(without_starting)
}

fn without_starting(mut workers: Vec<RunnerView>) -> Vec<RunnerView> {
    workers.retain(|it| it.worker().is_some_and(|offer| !offer.is_starting()));
    workers
}

/// Whether the worker's start `boot` holds a lease. A grace does not count.
pub fn has_lease(view: &dyn KvRead, worker: &RunnerId, boot: u64) -> Result<bool, Fault> {
    let row = read(view, Table::Row, &runner::key(worker), RunnerRow::decode)?;
    Ok(row.is_some_and(|row| row.boot == boot && !row.lost))
}

/// The digest of the functions that are stored for the worker.
pub fn digest(view: &dyn KvRead, worker: &RunnerId) -> Result<Option<[u8; 16]>, Fault> {
    let row = read(view, Table::Row, &runner::key(worker), RunnerRow::decode)?;
    Ok(row.and_then(|row| row.worker().map(|it| it.digest)))
}

/// Whether the worker's version is paused.
pub fn is_paused(view: &dyn KvRead, worker: &RunnerId) -> Result<bool, Fault> {
    let row = read(view, Table::Row, &runner::key(worker), RunnerRow::decode)?;
    Ok(row.is_some_and(|row| row.drained))
}

/// A code package that runs on workers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Function {
    pub project: u64,
    pub name: CodeName,
}

impl Function {
    /// Those of `runners` that offer slots for it.
    pub fn workers<'a>(
        &self,
        view: &dyn KvRead,
        runners: &'a [RunnerView],
    ) -> Result<Vec<&'a RunnerView>, Fault> {
        let (id, mut found) = (function_id(&self.name), Vec::new());
        for runner in runners.iter().filter(|it| it.offered() > 0) {
            if runner.worker().is_some_and(|it| it.project == self.project)
                && has_function(view, &runner.id, &id)?
            {
                found.push(runner);
            }
        }
        Ok(found)
    }
}

/// `None` unless the code package, which may be deleted, runs on workers.
pub fn function(view: &dyn KvRead, id: CodeId) -> Result<Option<Function>, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    Ok(row
        .filter(|row| row.on_workers)
        .map(|row| Function { project: row.project, name: row.name }))
}

/// The pools in which tasks of the code package wait, as far as `first_waiting` finds them.
pub fn waiting_pools(view: &dyn KvRead, id: CodeId) -> Result<BTreeSet<PoolName>, Fault> {
    let firsts = first_waiting(view, id)?;
    Ok(firsts.iter().filter_map(|key| task::waits_for(key)).map(PoolName::new).collect())
}

/// One pool of a project's workers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WorkerPool {
    /// Of the workers that serve it.
    pub slots: u32,
    pub demand: Demand,
    /// Functions whose tasks could start there, but which none of its workers takes.
    pub unserved_functions: u32,
}

/// The project's pools with workers or work at log time `now`: the 100 busiest.
pub fn pools(
    view: &dyn KvRead,
    project: u64,
    now: Millis,
) -> Result<BTreeMap<PoolName, WorkerPool>, Fault> {
    let mut pools = BTreeMap::<_, WorkerPool>::new();
    let workers = of_project(view, project)?;
    for worker in &workers {
        for pool in BTreeSet::from_iter(&worker.pools) {
            pools.entry(pool.clone()).or_default().slots += worker.offered();
        }
    }
    for (pool, demand) in read_demand::of_workers(view, project, None, now)? {
        pools.entry(pool).or_default().demand = demand;
    }
    if pools.values().any(|pool| pool.demand.waiting > 0) {
        for pool in unserved(view, project, &workers)? {
            pools.entry(pool).or_default().unserved_functions += 1;
        }
    }
    let mut pools = Vec::from_iter(pools);
    pools.sort_by_key(|(_, pool)| Reverse(pool.demand.running + pool.demand.waiting));
    Ok(pools.into_iter().take(POOLS_LISTED_MAX).collect())
}

/// Names a pool once for each function that has startable tasks there, and no worker for them.
fn unserved(
    view: &dyn KvRead,
    project: u64,
    workers: &[RunnerView],
) -> Result<Vec<PoolName>, Fault> {
    let (names, mut ids) = (code::name_key(project, &CodeName::new("")), Vec::new());
    each(view, Table::Row, &names, &Page::first(CODES_MAX as usize), &mut |_, id| {
        ids.push(number_at(id, 0).map(CodeId));
    })?;
    let mut found = Vec::new();
    for id in ids {
        let id = id?;
        let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
        let Some(row) = row.filter(|row| row.on_workers && row.may_begin()) else { continue };
        let having = Function { project, name: row.name }.workers(view, workers)?;
        let is_unserved = |pool: &PoolName| !having.iter().any(|it| it.pools.contains(pool));
        found.extend(waiting_pools(view, id)?.into_iter().filter(is_unserved));
    }
    Ok(found)
}
