//! Lookups of runners and workers, and of the functions that workers run.
//!
//! Workers share the table of runners, but `runners` leaves them out.

pub(crate) mod versions;

use bessemer_model::work::worker::{FunctionId, WorkerOffer};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{Capabilities, Resources, SharedSlots, TaskLimits};
use bessemer_model::{Millis, PoolName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::prefixes::row;
use crate::tables::read;
use crate::tables::runner::{self, RunnerRow};

/// A runner as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunnerView {
    pub id: RunnerId,
    pub incarnation: u64,
    pub lost: bool,
    /// Set while it is lost and graces may keep attempts: the shortest of those graces.
    pub grace: Option<Millis>,
    /// How often it joined: grows with each sign of life.
    pub joins: u64,
    pub slots: u32,
    pub used: u32,
    /// Each counts once in `used`.
    pub shared: SharedSlots,
    /// The sum of its tasks' requests.
    pub requested: Resources,
    pub pools: Vec<PoolName>,
    pub capabilities: Option<Capabilities>,
    /// An operator drained it: it gets no tasks.
    pub drained: bool,
    /// Log time of its newest join; `None` if that was below cluster version 2.
    pub joined_at: Option<Millis>,
}

impl RunnerView {
    /// Slots that tasks may be assigned to, used ones included.
    pub fn offered(&self) -> u32 {
        if self.drained { 0 } else { self.slots }
    }

    /// Set if it is a project's worker.
    pub fn worker(&self) -> Option<&WorkerOffer> {
        self.capabilities.as_ref()?.worker.as_deref()
    }

    /// The version of a worker's code, if it reports one.
    pub fn version(&self) -> Option<&VersionId> {
        Some(&self.capabilities.as_ref()?.worker_version()?.id)
    }

    /// As `Capabilities::threads_of`.
    pub fn threads(&self) -> u32 {
        Capabilities::threads_of(self.capabilities.as_ref())
    }

    /// What it has left for further requests.
    pub fn free(&self) -> Resources {
        super::resources::free(self.capabilities.as_ref(), &self.requested)
    }

    /// The most that one task of a pool with these limits may request.
    pub fn largest(&self, pool: TaskLimits) -> Resources {
        Capabilities::largest_of(self.capabilities.as_ref(), pool)
    }

    /// Tasks that it holds.
    pub fn tasks(&self) -> u32 {
        self.used + self.shared.extra_tasks()
    }

    /// An estimate of the tasks that still fit, which is 0 only if none does.
    pub fn vacancies(&self) -> u32 {
        let free = self.offered().checked_sub(self.used);
        free.map_or(0, |free| free * self.threads().max(1) + self.shared.vacancies())
    }
}

/// The cluster's runners, lost ones too, by ascending id. Workers are in `of_project`.
pub fn runners(view: &dyn KvRead) -> Result<Vec<RunnerView>, Fault> {
    let mut all = with_runners(view)?;
    all.retain(|runner| runner.worker().is_none());
    Ok(all)
}

/// The workers of all projects and the cluster's runners, lost ones too, by ascending id.
pub fn with_runners(view: &dyn KvRead) -> Result<Vec<RunnerView>, Fault> {
    with_prefix(view, &RunnerId::new(""))
}

/// The project's workers that hold a lease, by ascending id.
pub fn of_project(view: &dyn KvRead, project: u64) -> Result<Vec<RunnerView>, Fault> {
    Ok(with_disconnected(view, project)?.into_iter().filter(|worker| !worker.lost).collect())
}

/// The same, and those without a lease whose tasks are within a grace.
pub fn with_disconnected(view: &dyn KvRead, project: u64) -> Result<Vec<RunnerView>, Fault> {
    let mut all = with_prefix(view, &RunnerId::of_worker(project, ""))?;
    all.retain(|runner| runner.worker().is_some() && (!runner.lost || runner.grace.is_some()));
    Ok(all)
}

fn with_prefix(view: &dyn KvRead, prefix: &RunnerId) -> Result<Vec<RunnerView>, Fault> {
    let mut rows = Vec::new();
    each(view, Table::Row, &runner::key(prefix), &Page::first(usize::MAX), &mut |key, value| {
        rows.push((key[1..].to_vec(), RunnerRow::decode(value)));
    })?;
    let views = rows.into_iter().map(|(id, row)| {
        let row = row?;
        // Tasks that were assigned ahead wait for a slot, and do not use one.
        let has_ahead = row.ahead.count > 0 && row.slots > 0;
        let used = if has_ahead { row.used().min(row.slots) } else { row.used() };
        let RunnerRow {
            incarnation,
            lost,
            joins,
            slots,
            pools,
            capabilities,
            drained,
            joined_at,
            ..
        } = row;
        let id = String::from_utf8(id)
            .map_err(|_| Fault::corrupt("a runner's id is no text", row::RUNNER.bytes()))?;
        Ok(RunnerView {
            id: RunnerId::new(id),
            incarnation,
            lost,
            joins,
            slots,
            used,
            grace: row.grace,
            shared: row.shared,
            requested: row.requested,
            pools,
            capabilities,
            drained,
            joined_at,
        })
    });
    views.collect()
}

pub fn has_function(
    view: &dyn KvRead,
    worker: &RunnerId,
    function: &FunctionId,
) -> Result<bool, Fault> {
    let search =
        |bytes: &[u8]| Ok(runner::decode_functions(bytes)?.binary_search(function).is_ok());
    Ok(read(view, Table::Row, &runner::functions_key(worker), search)? == Some(true))
}
