//! What a runner counts: whether the cluster hears it, and what it has.
//!
//! Not here: what its tasks do; the nodes know that.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_model::work::{Event, Grant, HeldTask, Job, Offer, Report, WarmPlan, WarmVersion};
use bessemer_model::{Failure, PackageId, RunnerId, TaskId};
use bessemer_remote::Remote;
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::Runtime;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::tokio_runtime::TokioRuntime;

/// Written by all groups' runners, read by the door for operators.
pub struct Heard {
    runtime: Arc<TokioRuntime>,
    /// By group: the end of the lease, by the runtime's `elapsed`.
    until: Mutex<BTreeMap<u32, Duration>>,
    joins: Counter,
    failures: Counter,
    tasks: Gauge<i64, AtomicI64>,
    returned: Counter,
}

impl Heard {
    pub fn register(registry: &mut Registry, runtime: Arc<TokioRuntime>) -> Arc<Heard> {
        let (joins, failures, tasks) = (Counter::default(), Counter::default(), Gauge::default());
        registry.register(
            "bessemer_runner_joins",
            "Successful lease renewals of this runner",
            joins.clone(),
        );
        registry.register(
            "bessemer_runner_joins_failed",
            "Lease renewals that reached no node or were rejected",
            failures.clone(),
        );
        registry.register("bessemer_runner_tasks", "Tasks assigned to this runner", tasks.clone());
        let returned = Counter::default();
        registry.register(
            "bessemer_runner_tasks_returned",
            "Tasks that this worker got ahead of time and returned, because they could not start",
            returned.clone(),
        );
        Arc::new(Heard { runtime, until: Mutex::default(), joins, failures, tasks, returned })
    }

    /// Whether it may run tasks of every group now.
    pub fn lately(&self) -> bool {
        let (until, now) = (self.until.lock(), self.runtime.elapsed());
        let until = until.unwrap_or_else(PoisonError::into_inner);
        !until.is_empty() && until.values().all(|until| now < *until)
    }

    fn note(&self, group: u32, sent: Duration, grant: Option<&Grant>) {
        let count = if grant.is_some() { &self.joins } else { &self.failures };
        count.inc();
        let mut until = self.until.lock().unwrap_or_else(PoisonError::into_inner);
        let until = until.entry(group).or_default();
        if let Some(grant) = grant {
            *until = sent + Duration::from_millis(grant.lease.0);
        }
    }
}

/// The desk of a group, with an eye on what comes of it.
pub struct Watched {
    pub desk: Remote,
    pub group: u32,
    pub heard: Arc<Heard>,
}

impl Dispatcher for Watched {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async move {
            let sent = self.heard.runtime.elapsed();
            let joined = self.desk.join(offer).await;
            self.heard.note(self.group, sent, joined.as_ref().ok());
            joined
        })
    }

    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream> {
        let (lists, tasks) = (self.desk.held(runner), self.heard.tasks.clone());
        Box::new(Lists { lists, tasks, count: 0 })
    }

    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>> {
        self.desk.job(task, attempt)
    }

    fn warm_plan(
        &self,
        runner: RunnerId,
        versions: Vec<WarmVersion>,
    ) -> BoxFuture<'_, Option<WarmPlan>> {
        self.desk.warm_plan(runner, versions)
    }

    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage> {
        self.desk.package(package)
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        let returned = reports.iter().filter(|it| matches!(it.event, Event::Unstarted(_)));
        self.heard.returned.inc_by(returned.count() as u64);
        self.desk.report(reports)
    }
}

struct Lists {
    lists: Box<dyn HeldStream>,
    tasks: Gauge<i64, AtomicI64>,
    /// Its part of them.
    count: i64,
}

impl HeldStream for Lists {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            let tasks = self.lists.next().await?;
            if self.is_partial() {
                return Some(tasks);
            }
            let count = tasks.len() as i64;
            self.tasks.inc_by(count - self.count);
            self.count = count;
            Some(tasks)
        })
    }

    fn is_partial(&self) -> bool {
        self.lists.is_partial()
    }
}

impl Drop for Lists {
    fn drop(&mut self) {
        self.tasks.dec_by(self.count);
    }
}
