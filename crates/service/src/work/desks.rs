//! What runners on machines without a replica ask: a group's desk (crate `duties`), for one who proves who
//! it is.
//!
//! Not here: who bears which token (`runner_tokens.rs`).
//! Invariants: a runner is told of its own tasks alone, and tells of them alone; what one node told it, no
//!   other takes back for not knowing it yet: a node that finds nothing looks again when it has all that was
//!   committed.

use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::Desk;
use bessemer_engine::{Fault, read_work, read_workers};
use bessemer_model::limits::RUNNER_ID_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report, WarmPlan, WarmVersion};
use bessemer_model::{AttemptId, PackageId, PoolName, Rejection, RunnerId, TaskId};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::{Dispatcher, HeldStream};
use bessemer_seam::kv::KvRead;

use super::worker_joins::{self, Worker, WorkerFunctions, WorkerJoin};
use crate::caller::{Caller, Denial, Principal};
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::runner_tokens::Pools;
use crate::service::Service;

/// A runner since it began. Nobody else knows `boot`: who names both is that runner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunnerStart {
    pub runner: RunnerId,
    pub boot: u64,
}

/// One group's desk, for one runner.
pub struct RunnerDesk {
    group: Arc<dyn Consensus>,
    desk: Desk,
    patience: Duration,
    start: RunnerStart,
    pools: Pools,
    /// Set if the caller has a project's token.
    worker: Option<Worker>,
}

impl Service {
    /// Groups of the cluster: a runner takes part in each.
    pub fn group_count(&self) -> usize {
        self.groups.all().len()
    }

    /// Whether this node leads the group at `place`.
    pub fn leads_group(&self, place: usize) -> bool {
        let status = self.groups.all().get(place).map(|group| group.consensus.status());
        status.is_some_and(|status| status.leader == Some(status.me))
    }

    /// The desk of the group at `place`, for the runner of `start`; `None` when there is no such group.
    /// Refuses: `Forbidden` to whoever bears no token of a runner or worker; a runner's id that
    /// cannot be one, or is reserved. A worker's id gets the prefix of its project.
    pub fn desk(
        &self,
        caller: &Caller,
        place: usize,
        mut start: RunnerStart,
    ) -> Result<Option<RunnerDesk>, ServiceError> {
        let (pools, worker) = match &caller.principal {
            Principal::Runner { pools } => (pools.clone(), None),
            _ => (None, Some(self.worker(caller)?)),
        };
        let (bytes, bytes_max) = (start.runner.as_str().len() as u64, RUNNER_ID_BYTES_MAX as u64);
        if !(1..=bytes_max).contains(&bytes) {
            let what = Named::RunnerId;
            return Err(Rejection::LengthOutOfRange { what, bytes, bytes_max }.into());
        }
        if let Some(worker) = &worker {
            start.runner = worker.id(place, start.runner.as_str())?;
        } else if start.runner.is_of_node() || start.runner.as_worker().is_some() {
            return Err(ServiceError::RunnerTaken { runner: start.runner });
        }
        let desk = |group: &Group| RunnerDesk {
            desk: group.desk.clone(),
            group: group.consensus.clone(),
            patience: self.options.patience,
            start,
            pools,
            worker,
        };
        Ok(self.groups.all().get(place).map(desk))
    }
}

impl RunnerDesk {
    pub fn runner(&self) -> &RunnerId {
        &self.start.runner
    }

    /// As `Dispatcher::join`. `again`: it has joined before.
    ///
    /// Refuses: `Forbidden` for a pool that the token does not name; `RunnerTaken` when another runner has
    /// joined under its id since: so of two with one id the later goes on, and the other hears why.
    pub async fn join(&self, offer: Offer, again: bool) -> Result<Grant, ServiceError> {
        if self.worker.is_some() {
            let why = "This token is for `bessemer worker`. Give `bessemer runner` a runner token";
            return Err(Rejection::setting(why).into());
        }
        self.propose_join(offer, again).await
    }

    /// `join` for a worker. Also refuses: `Forbidden` if the token covers none of its functions,
    /// `OverQuota`, `PoolRestricted`, and `SettingInvalid` if it cannot follow the egress settings.
    pub async fn join_worker(
        &self,
        mut offer: Offer,
        again: bool,
        mut functions: WorkerFunctions,
    ) -> Result<WorkerJoin, ServiceError> {
        let worker = self.worker.as_ref().ok_or(ServiceError::Forbidden(Denial::RunnerScope))?;
        let stored = self.group.find(|rows| read_workers::digest(rows, self.runner()))?;
        let is_known = functions.is_starting || stored == Some(worker.digest(&functions));
        if functions.names.is_empty() && !is_known {
            return Ok(WorkerJoin::NeedsFunctions);
        }
        if self.group.cluster().version < bessemer_model::ClusterVersion::V7 {
            functions.version.iter_mut().for_each(|version| version.registration = "".into());
        }
        let uncovered = worker.confine(&mut offer, functions)?;
        let grant = self.propose_join(offer, again).await?;
        let is_paused = self.group.find(|rows| read_workers::is_paused(rows, self.runner()))?;
        Ok(WorkerJoin::Joined { grant, uncovered, is_paused })
    }

    async fn propose_join(&self, offer: Offer, again: bool) -> Result<Grant, ServiceError> {
        let may = |pools: &Arc<[PoolName]>| offer.pools.iter().all(|pool| pools.contains(pool));
        if offer.runner != self.start.runner || !self.pools.as_ref().is_none_or(may) {
            return Err(ServiceError::Forbidden(Denial::RunnerScope));
        }
        if again && self.is_replaced()? {
            // Its own last start, maybe, in a state that is old.
            self.group.barrier(self.patience).await?;
            if self.is_replaced()? {
                return Err(ServiceError::RunnerTaken { runner: offer.runner });
            }
        }
        Ok(self.desk.join(offer).await?)
    }

    fn is_replaced(&self) -> Result<bool, Fault> {
        let RunnerStart { runner, boot } = &self.start;
        self.group.find(|rows| read_work::is_replaced(rows, runner, *boot))
    }

    /// What the runner has from now on. Without `allows_partial`, every list is complete.
    pub async fn held(self, allows_partial: bool) -> Result<HeldTasks, ServiceError> {
        // Without what another node has told of already, its workers would be ended, and begin twice.
        self.group.barrier(self.patience).await?;
        let lists = self.desk.held_lists(self.start.runner.clone(), allows_partial);
        Ok(HeldTasks { desk: self, lists, was_unhealthy: false, is_partial: false })
    }

    /// `None` when the runner has no such task.
    pub async fn job(&self, task: TaskId, number: u32) -> Result<Option<Job>, ServiceError> {
        let tokens = self.desk.tokens().await?;
        // A runner gets no token for an attempt that it does not hold.
        self.find(|rows, runner| {
            match read_work::held_attempt(rows, runner, task)? == Some(number) {
                true => self.desk.read_job(rows, AttemptId { task, number }, tokens),
                false => Ok(None),
            }
        })
        .await
    }

    /// As `Dispatcher::warm_plan`. For a start that is not the present one, everything is stale.
    pub async fn warm_plan(&self, versions: Vec<WarmVersion>) -> Result<WarmPlan, ServiceError> {
        // A worker's processes belong to no revision.
        if self.worker.is_some() {
            return Ok(WarmPlan::default());
        }
        let cluster = self.group.cluster();
        let found = self
            .find(|rows, runner| {
                self.desk.read_warm_plan(rows, &cluster, runner, &versions).map(Some)
            })
            .await?;
        Ok(found.unwrap_or(WarmPlan { stale: versions, standby: Vec::new() }))
    }

    /// Refuses: `PackageMissing`, also when no task or standby job of the runner needs it.
    pub async fn package(&self, id: PackageId) -> Result<OpenPackage, ServiceError> {
        let cluster = self.group.cluster();
        let found = self.find(|rows, runner| {
            let is_needed = read_work::needs_package(rows, runner, id)?
                || Desk::is_standby_package(rows, &cluster, runner, id)?;
            if is_needed { read_work::package(rows, id) } else { Ok(None) }
        });
        let found = found.await?.ok_or(Rejection::PackageMissing { package: id })?;
        let (group, digest, bytes) = (self.group.clone(), found.digest, found.bytes);
        Ok(OpenPackage { group, id, digest, bytes })
    }

    /// As `Dispatcher::report`.
    pub async fn report(&self, mut reports: Vec<Report>) -> Result<Vec<bool>, ServiceError> {
        if self.worker.is_some() {
            reports.iter_mut().for_each(worker_joins::bound_report);
        }
        if reports.iter().any(|report| report.runner != self.start.runner) {
            return Err(ServiceError::Forbidden(Denial::RunnerScope));
        }
        if self.find(|_, _| Ok(Some(()))).await?.is_none() {
            return Ok(vec![false; reports.len()]);
        }
        Ok(self.desk.report(reports).await?)
    }

    /// What `read` finds for the runner, if that is present.
    async fn find<T>(
        &self,
        read: impl Fn(&dyn KvRead, &RunnerId) -> Result<Option<T>, Fault>,
    ) -> Result<Option<T>, ServiceError> {
        let RunnerStart { runner, boot } = &self.start;
        let look = || {
            self.group.find(|rows| match read_work::is_present(rows, runner, *boot)? {
                true => read(rows, runner),
                false => Ok(None),
            })
        };
        if let Some(found) = look()? {
            return Ok(Some(found));
        }
        self.group.barrier(self.patience).await?;
        Ok(look()?)
    }
}

/// What a runner has, again and again.
pub struct HeldTasks {
    desk: RunnerDesk,
    lists: Box<dyn HeldStream>,
    /// This node was not healthy at the previous complete list.
    was_unhealthy: bool,
    is_partial: bool,
}

impl HeldTasks {
    /// The job of an attempt in the newest list. It needs no barrier, since this node has applied
    /// the assignment.
    pub async fn job(&mut self, held: &HeldTask) -> Option<Job> {
        self.desk.desk.job(held.task, held.attempt).await
    }

    /// As `HeldStream::next`; nothing for a start that is not the present one. Ends when this node
    /// stays unhealthy, so that the runner asks another one instead of getting stale lists.
    pub async fn next(&mut self) -> Option<Vec<HeldTask>> {
        let tasks = self.lists.next().await?;
        let RunnerDesk { group, start, .. } = &self.desk;
        if !self.lists.is_partial() {
            let is_unhealthy = !group.status().health.is_healthy();
            if std::mem::replace(&mut self.was_unhealthy, is_unhealthy) && is_unhealthy {
                return None;
            }
        }
        let is_present =
            group.find(|rows| read_work::is_present(rows, &start.runner, start.boot)).ok()?;
        self.is_partial = is_present && self.lists.is_partial();
        Some(if is_present { tasks } else { Vec::new() })
    }

    /// As `HeldStream::is_partial`.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }
}

/// A package that may be read.
pub struct OpenPackage {
    group: Arc<dyn Consensus>,
    id: PackageId,
    pub digest: [u8; 32],
    pub bytes: u64,
}

impl OpenPackage {
    /// A part, from 0. Refuses: `PackageMissing`, also after the last one.
    pub fn part(&self, part: u32) -> Result<Vec<u8>, ServiceError> {
        let found = self.group.find(|rows| read_work::package_part(rows, self.id, part))?;
        Ok(found.ok_or(Rejection::PackageMissing { package: self.id })?)
    }
}
