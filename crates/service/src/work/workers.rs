//! A project's workers as its users see them: the list, the demand, and why tasks wait for one.

use std::collections::BTreeMap;

use bessemer_engine::read_demand::{self, Demand};
use bessemer_engine::read_versions::{self, Coverage};
use bessemer_engine::read_work::RunnerView;
use bessemer_engine::read_workers::{self, WorkerPool};
use bessemer_engine::{Fault, read_egress};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeId, CodeName, PoolName, ProjectId, RunnerId};
use bessemer_seam::kv::KvRead;

use super::worker_versions::VersionSummary;
use crate::caller::Caller;
use crate::egress::blocked_workers;
use crate::failure::ServiceError;
use crate::fleet::RunnerSummary;
use crate::service::{Freshness, Service, project_missing};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Workers {
    /// Those that hold a lease.
    pub workers: BTreeMap<RunnerId, WorkerSummary>,
    pub pools: BTreeMap<PoolName, WorkerPool>,
    /// Newest first.
    pub versions: Vec<VersionSummary>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkerSummary {
    pub runner: RunnerSummary,
    pub version: Option<VersionId>,
    /// As in `WorkerVersion`.
    pub registration: Box<str>,
    pub threads: u32,
    pub function_count: usize,
    /// By name. Empty unless the request named this worker.
    pub functions: Vec<CodeName>,
}

/// Whether the workers of a pool can take a task of a function. The texts are for the user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkerSupply {
    Missing(String),
    Busy(String),
    Free,
}

impl Service {
    /// For whoever may read the whole project. `only` selects one worker, with its functions.
    pub async fn workers(
        &self,
        caller: &Caller,
        project: &ProjectId,
        only: Option<&RunnerId>,
        freshness: Freshness,
    ) -> Result<Workers, ServiceError> {
        let number = self.readable_number(caller, project, freshness).await?;
        let group = self.groups.of_project(project);
        let (now, paused) = (self.present_log_time(group), group.consensus.cluster().tasks_paused);
        let mut pools = self.look(project, |rows| read_workers::pools(rows, number, now))?;
        pools.values_mut().for_each(|pool| pool.demand = pool.demand.unless_paused(paused));
        let all = self.look(project, |rows| read_workers::with_disconnected(rows, number))?;
        let coverage = self.look(project, |rows| Coverage::read(rows, number, &all))?;
        let summary = |worker: &RunnerView| WorkerSummary {
            runner: RunnerSummary::of_worker(worker.clone(), now),
            version: worker.version().cloned(),
            registration: (worker.capabilities.as_ref().and_then(|it| it.worker_version()))
                .map(|version| version.registration.clone())
                .unwrap_or_default(),
            threads: worker.threads().max(1),
            function_count: coverage.functions(&worker.id).len(),
            functions: coverage.functions(&worker.id).filter(|_| only.is_some()).cloned().collect(),
        };
        let wanted = all.iter().filter(|worker| only.is_none_or(|only| *only == worker.id));
        let workers = wanted.map(|worker| (worker.id.clone(), summary(worker))).collect();
        let versions = self.look(project, |rows| read_versions::of_project(rows, number))?;
        let versions =
            versions.into_iter().map(|it| VersionSummary::new(caller, it, &all, &coverage));
        Ok(Workers { workers, pools, versions: versions.collect() })
    }

    /// For whoever may read the whole project.
    pub async fn worker_demand(
        &self,
        caller: &Caller,
        project: &ProjectId,
        pool: &PoolName,
        freshness: Freshness,
    ) -> Result<Demand, ServiceError> {
        let number = self.readable_number(caller, project, freshness).await?;
        let group = self.groups.of_project(project);
        let (now, paused) = (self.present_log_time(group), group.consensus.cluster().tasks_paused);
        let mut all =
            self.look(project, |rows| read_demand::of_workers(rows, number, Some(pool), now))?;
        Ok(all.remove(pool).unwrap_or_default().unless_paused(paused))
    }

    async fn readable_number(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<u64, ServiceError> {
        caller.may_read(project, freshness)?;
        self.catch_up_for(project, freshness).await?;
        let number = self.look(project, |rows| read_workers::project_number(rows, project))?;
        number.ok_or_else(|| project_missing(project))
    }

    /// `None` unless the code package runs on workers. The caller may read it.
    pub fn worker_supply(
        &self,
        project: &ProjectId,
        code: CodeId,
        pool: &PoolName,
    ) -> Result<Option<WorkerSupply>, ServiceError> {
        Ok(self.look(project, |rows| supply(rows, code, pool))?)
    }
}

pub(crate) fn supply(
    rows: &dyn KvRead,
    code: CodeId,
    pool: &PoolName,
) -> Result<Option<WorkerSupply>, Fault> {
    let Some(function) = read_workers::function(rows, code)? else { return Ok(None) };
    let all = read_workers::of_project(rows, function.project)?;
    let (having, name) = (function.workers(rows, &all)?, &function.name);
    let serving: Vec<_> = having.iter().copied().filter(|it| it.pools.contains(pool)).collect();
    // A worker that is about to replace its processes offers no slots.
    let restarting = all.iter().filter(|it| it.slots == 0 && it.pools.contains(pool));
    let candidates = if serving.is_empty() { restarting.collect() } else { serving.clone() };
    let egress = read_egress::project(rows, function.project)?;
    if let Some(why) = egress.and_then(|settings| blocked_workers(&settings, &candidates)) {
        return Ok(Some(WorkerSupply::Missing(why)));
    }
    let paused = if serving.is_empty() { paused_version(rows, &all, name, pool)? } else { None };
    Ok(Some(if let Some(version) = paused {
        let (application, version) = (version.application(), version.name());
        WorkerSupply::Missing(format!(
            "Version {version} of {application} is paused, and no other worker has the function \
             {name} in pool {pool}. Start workers of another version, or run `bessemer app \
             resume-version {version} --app {application}`"
        ))
    } else if having.is_empty() {
        WorkerSupply::Missing(format!(
            "No worker has the function {name}. Start `bessemer worker` with its module, and a \
             token that covers it"
        ))
    } else if serving.is_empty() {
        WorkerSupply::Missing(format!(
            "No worker with the function {name} serves pool {pool}. Start one with \
             `bessemer worker --pools {pool}`"
        ))
    } else if serving.iter().all(|worker| worker.used >= worker.offered()) {
        let slots = serving.iter().flat_map(|worker| &worker.shared.0);
        let mut classes = slots.flat_map(|slot| slot.classes());
        let remedy = if classes.any(|(concurrency, tasks)| tasks < concurrency) {
            "Their free threads take only tasks that can share a process with the running ones. \
             Raise --processes, or give the function a pool with its own workers"
        } else {
            "Add workers, or raise their --processes or --threads"
        };
        WorkerSupply::Busy(format!(
            "All workers with the function {name} in pool {pool} are busy. {remedy}"
        ))
    } else {
        WorkerSupply::Free
    }))
}

/// The version of a worker that would take the function's tasks in `pool` if it were not paused.
fn paused_version<'a>(
    rows: &dyn KvRead,
    workers: &'a [RunnerView],
    function: &CodeName,
    pool: &PoolName,
) -> Result<Option<&'a VersionId>, Fault> {
    let id = read_workers::function_id(function);
    for worker in workers.iter().filter(|it| it.drained && it.slots > 0 && it.pools.contains(pool))
    {
        if read_workers::has_function(rows, &worker.id, &id)? {
            return Ok(worker.version());
        }
    }
    Ok(None)
}
