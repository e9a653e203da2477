//! Follows the cluster's plan for idle instances: stops stale ones, and starts those of `warm_min`.
//!
//! Invariants: nothing starts without a lease; each standby job has at most one start in flight,
//! and no start delays the next plan or another job.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::PackageId;
use bessemer_model::work::warm::WARM_VERSIONS_MAX;
use bessemer_model::work::{Job, WarmPlan, WarmVersion};
use bessemer_seam::dispatcher::PackageFile;

use crate::backend::{NoPlace, Package};
use crate::runner::Shared;

const PERIOD: Duration = Duration::from_secs(2);

pub(crate) struct PlanFollower {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The end of the runner's lease, by the runtime's `elapsed`.
    until: Duration,
    /// The standby jobs of the newest plan.
    wanted: BTreeSet<WarmVersion>,
    starting: BTreeSet<WarmVersion>,
}

impl PlanFollower {
    pub fn new(shared: Arc<Shared>) -> Arc<PlanFollower> {
        Arc::new(PlanFollower { shared, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_lease(&self, until: Duration) {
        self.state().until = until;
    }

    fn has_lease(&self) -> bool {
        self.shared.runtime.elapsed() < self.state().until
    }

    /// Runs until it is dropped. Starts in flight end when the backend stops.
    pub async fn run(self: Arc<Self>) {
        let Shared { offer, runtime, backend, dispatcher, .. } = &*self.shared;
        loop {
            runtime.sleep(PERIOD).await;
            if !self.has_lease() {
                continue;
            }
            let mut versions = backend.warm_versions();
            versions.truncate(WARM_VERSIONS_MAX);
            if let Some(plan) = dispatcher.warm_plan(offer.runner.clone(), versions).await {
                self.follow(plan);
            }
        }
    }

    fn follow(self: &Arc<Self>, plan: WarmPlan) {
        self.shared.backend.follow_warm_plan(&plan);
        let version_of = |job: &Job| job.warm.as_ref().map(|warm| warm.version);
        self.state().wanted = plan.standby.iter().filter_map(version_of).collect();
        for job in plan.standby {
            if let Some(version) = version_of(&job).filter(|it| self.state().starting.insert(*it)) {
                self.shared.runtime.spawn(Box::pin(self.clone().warm_up(version, job)));
            }
        }
    }

    /// At most `warm_min` starts, so that instances that exit at once cause no start loop.
    async fn warm_up(self: Arc<Self>, version: WarmVersion, job: Job) {
        for _ in 0..job.warm_min {
            let package = job.program.package.map(|id| Package {
                file: Box::pin(self.fetch(id)),
                start: bessemer_package::Start::of(&job.program),
            });
            let is_wanted = self.has_lease() && self.state().wanted.contains(&version);
            if !is_wanted || !self.shared.backend.warm_up(&job, package).await {
                break;
            }
        }
        self.state().starting.remove(&version);
    }

    async fn fetch(&self, id: PackageId) -> Result<Box<dyn PackageFile>, NoPlace> {
        match self.shared.dispatcher.package(id).await {
            Ok(Some(file)) => Ok(file),
            Ok(None) => Err(NoPlace::Task("Cannot read the package".to_owned())),
            Err(error) => Err(NoPlace::Machine(format!("Cannot store the package: {error}"))),
        }
    }
}
