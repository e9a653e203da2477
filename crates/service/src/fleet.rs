//! Maintenance for operators: listing and draining runners, and the cluster-wide pause.
//!
//! Not here: what a drain or a pause prevents (crate `engine`).
//! Invariant: each change is proposed group by group and is idempotent, so repeating a call that
//! failed part-way finishes it. A runner is shown as drained only when all its groups agree.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::read_work::{self, RunnerView};
use bessemer_model::work::{Architecture, Capabilities, Resources};
use bessemer_model::{
    AuditClass, ClusterCommand, Command, Millis, PoolName, ProjectId, Rejection, RunnerId,
    WorkCommand,
};

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// A runner, summed over all groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunnerSummary {
    pub pools: Vec<PoolName>,
    pub slots: u32,
    pub used: u32,
    /// Tasks that it holds in addition to `used`, because they share slots.
    pub extra_tasks: u32,
    /// What it offers to tasks that request resources, and what its tasks request.
    pub offered: Resources,
    pub requested: Resources,
    /// The names of the volumes that it has now.
    pub volumes: BTreeSet<Box<str>>,
    /// In every group that knows it.
    pub drained: bool,
    /// In every group that knows it.
    pub lost: bool,
    /// It is leaving for good, in any group.
    pub departing: bool,
    /// Of its program, if it reports one.
    pub version: Option<Box<str>>,
    /// `None` if it reports none.
    pub architecture: Option<Architecture>,
    /// Time since its newest join in any group; `None` if that is not recorded.
    pub last_contact: Option<Millis>,
}

/// Task starts and push deliveries: which are paused, or which a request is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pause {
    pub tasks: bool,
    pub pushes: bool,
}

impl RunnerSummary {
    /// Of a worker, which joins one group.
    pub(crate) fn of_worker(view: RunnerView, now: Millis) -> RunnerSummary {
        let mut summary = RunnerSummary::empty();
        summary.add(view, now);
        summary
    }

    /// The sum of no groups.
    fn empty() -> RunnerSummary {
        let (pools, version, last_contact) = Default::default();
        RunnerSummary {
            pools,
            slots: 0,
            used: 0,
            extra_tasks: 0,
            offered: Resources::default(),
            requested: Resources::default(),
            volumes: BTreeSet::new(),
            drained: true,
            lost: true,
            departing: false,
            architecture: None,
            version,
            last_contact,
        }
    }

    /// Adds the runner's row of a group whose log time is `now`.
    fn add(&mut self, view: RunnerView, now: Millis) {
        self.slots += view.slots;
        self.used += view.used;
        self.extra_tasks += view.shared.extra_tasks();
        self.offered.add(&Capabilities::total_of(view.capabilities.as_ref()));
        self.requested.add(&view.requested);
        let grants = view.capabilities.iter().flat_map(|it| it.volumes.iter().flatten());
        self.volumes.extend(grants.map(|grant| grant.volume.clone()));
        self.drained &= view.drained;
        self.lost &= view.lost;
        self.departing |= view.capabilities.as_ref().is_some_and(|it| it.is_departing());
        let age = view.joined_at.map(|at| Millis(now.0.saturating_sub(at.0)));
        let is_newest = age.is_some_and(|age| self.last_contact.is_none_or(|known| age < known));
        if is_newest || self.pools.is_empty() {
            self.architecture = view.capabilities.as_ref().and_then(|it| it.architecture);
            let version = view.capabilities.map(|capabilities| capabilities.version);
            self.version = version.filter(|version| !version.is_empty());
            (self.pools, self.last_contact) = (view.pools, age);
        }
    }
}

impl Service {
    /// Every runner that a group knows, by name. For operators.
    pub async fn list_runners(
        &self,
        caller: &Caller,
        freshness: Freshness,
    ) -> Result<BTreeMap<RunnerId, RunnerSummary>, ServiceError> {
        caller.may_inspect_cluster()?;
        let mut runners = BTreeMap::new();
        for group in self.groups.all() {
            self.catch_up(group, freshness).await?;
            let views = group.consensus.find(read_work::runners)?;
            let now = self.present_log_time(group);
            for view in views {
                runners.entry(view.id.clone()).or_insert_with(RunnerSummary::empty).add(view, now);
            }
        }
        Ok(runners)
    }

    /// For operators. Refuses: `RunnerMissing`.
    pub async fn get_runner(
        &self,
        caller: &Caller,
        runner: &RunnerId,
        freshness: Freshness,
    ) -> Result<RunnerSummary, ServiceError> {
        let found = self.list_runners(caller, freshness).await?.remove(runner);
        Ok(found.ok_or_else(|| Rejection::RunnerMissing { runner: runner.clone() })?)
    }

    /// Drains a runner or ends its drain, and returns its state afterwards. For operators.
    /// Refuses: `RunnerMissing`.
    pub async fn drain_runner(
        &self,
        caller: &Caller,
        runner: &RunnerId,
        drained: bool,
    ) -> Result<RunnerSummary, ServiceError> {
        caller.may_operate()?;
        let drain = async {
            self.get_runner(caller, runner, Freshness::Current).await?;
            let command = WorkCommand::DrainRunner { runner: runner.clone(), drained };
            self.propose_in(self.groups.all().iter(), || Command::Work(command.clone())).await?;
            // This node has applied the command in every group.
            self.get_runner(caller, runner, Freshness::Stale).await
        };
        let action = if drained { "drain_runner" } else { "undrain_runner" };
        self.audited(caller, Change::new(AuditClass::Cluster, action, runner), drain).await
    }

    /// Pauses or resumes what `which` selects, and returns what is paused afterwards. For operators.
    pub async fn pause_cluster(
        &self,
        caller: &Caller,
        which: Pause,
        paused: bool,
    ) -> Result<Pause, ServiceError> {
        caller.may_operate()?;
        let (tasks, pushes) = (which.tasks.then_some(paused), which.pushes.then_some(paused));
        let command = || Command::Cluster(ClusterCommand::Pause { tasks, pushes });
        let action = if paused { "pause_cluster" } else { "resume_cluster" };
        let change = Change::new(AuditClass::Cluster, action, "")
            .with("tasks", which.tasks.then_some(true))
            .with("pushes", which.pushes.then_some(true));
        self.audited(caller, change, self.propose_in(self.groups.all().iter(), command)).await?;
        Ok(self.paused())
    }

    /// What is paused in any group, as this node has applied it.
    pub fn paused(&self) -> Pause {
        let states = self.groups.all().iter().map(|group| group.consensus.cluster());
        states.fold(Pause::default(), |paused, state| Pause {
            tasks: paused.tasks || state.tasks_paused,
            pushes: paused.pushes || state.pushes_paused,
        })
    }

    /// Why a waiting task of `project` cannot start in `pool`, if a pause or a drain is the reason.
    /// `pool` is `None` for a function of workers, which no drain affects.
    pub fn maintenance_hint(
        &self,
        project: &ProjectId,
        pool: Option<&PoolName>,
    ) -> Result<Option<String>, ServiceError> {
        if self.groups.of_project(project).consensus.cluster().tasks_paused {
            return Ok(Some(
                "Task starts are paused in the whole cluster. An operator resumes them with \
                 `bessemer cluster resume --tasks`"
                    .to_owned(),
            ));
        }
        let Some(pool) = pool else { return Ok(None) };
        let (drained, serving) = self.drained_in(project, pool)?;
        Ok((drained > 0 && drained == serving).then(|| {
            format!(
                "Every runner of pool {pool} is drained. An operator can add a runner, or end a \
                 drain with `bessemer runner undrain`"
            )
        }))
    }

    /// Says so if some runners of `pool` are drained, for a task that waits for a slot there.
    pub fn drain_hint(
        &self,
        project: &ProjectId,
        pool: &PoolName,
    ) -> Result<Option<String>, ServiceError> {
        let (drained, serving) = self.drained_in(project, pool)?;
        Ok((drained > 0).then(|| {
            format!(
                "Drained runners in pool {pool}: {drained} of {serving}. They take no tasks; see \
                 `bessemer runner list`"
            )
        }))
    }

    /// How many of the live runners with slots in `pool` are drained, and how many there are.
    fn drained_in(
        &self,
        project: &ProjectId,
        pool: &PoolName,
    ) -> Result<(usize, usize), ServiceError> {
        let mut runners = self.look(project, read_work::runners)?;
        runners.retain(|runner| !runner.lost && runner.slots > 0 && runner.pools.contains(pool));
        Ok((runners.iter().filter(|runner| runner.drained).count(), runners.len()))
    }
}
