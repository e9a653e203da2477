//! One group of the cluster, as a runner without a replica sees it.
//!
//! Not here: where a call goes, and how long it is tried (crate `client`).
//! Invariant: who could not be reached is told of once here, in words for the operator; the runner itself
//!   only asks again.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_client_core::{Error, Outcome, Runner, RunnerLists};
use bessemer_model::limits::{PACKAGE_BYTES_CEILING, PACKAGE_PART_BYTES};
use bessemer_model::work::worker_version::WorkerVersion;
use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report, WarmPlan, WarmVersion};
use bessemer_model::{CodeName, Failure, NotDone, PackageId, RunnerId, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_wire_core::v1::{
    GetJobRequest, GetWarmPlanRequest, RunnerHeldRequest, RunnerHeldResponse, RunnerJoinRequest,
    RunnerJoinResponse, RunnerPackageRequest, RunnerStart, WorkerFunctions,
};
use tokio::sync::watch;

use crate::packages::Packages;
use crate::{shapes, warm};

/// Of joins that fail one after the other, each of so many is told of.
const TOLD_PERIOD: u32 = 12;

/// The desk of one group, by any of its nodes, for one runner.
pub struct Remote {
    calls: Runner,
    group: u32,
    runner: RunnerId,
    /// The number under which it joined first: so it proves who it is. `None` until then.
    boot: watch::Sender<Option<u64>>,
    /// Joins that failed since the last one that did not.
    failures: AtomicU32,
    /// Whether the latest join said that the worker's version is paused.
    is_paused: AtomicBool,
    jobs: Jobs,
    packages: Packages,
    /// Set for a worker.
    functions: Option<WorkerFunctions>,
    join_error: watch::Sender<Option<Error>>,
}

impl Remote {
    /// For the runner of this id, in the group of this number.
    pub fn new(calls: Runner, group: u32, runner: RunnerId, packages: Packages) -> Remote {
        let (boot, failures) = (watch::Sender::new(None), AtomicU32::new(0));
        Remote {
            calls,
            group,
            runner,
            boot,
            failures,
            is_paused: AtomicBool::new(false),
            jobs: Jobs::default(),
            packages,
            functions: None,
            join_error: watch::Sender::new(None),
        }
    }

    /// Joins as a worker of the token's project, which has these functions. `batch_names` are those
    /// of them that take batches.
    pub fn for_worker(
        self,
        functions: Vec<CodeName>,
        batch_names: Vec<String>,
        version: &WorkerVersion,
    ) -> Remote {
        let names: Vec<String> = functions.iter().map(ToString::to_string).collect();
        let mut hasher = blake3::Hasher::new();
        for name in names.iter().chain(&batch_names) {
            hasher.update(&name.len().to_be_bytes()).update(name.as_bytes());
        }
        let digest = hasher.finalize().as_bytes().to_vec().into();
        let functions = WorkerFunctions {
            digest,
            names,
            batch_names,
            starting: false,
            application: version.id.application().into(),
            version: version.id.name().into(),
            git_commit: version.git_commit.to_string(),
            registration: version.registration.to_string(),
        };
        Remote { functions: Some(functions), ..self }
    }

    /// Why the latest join failed; `None` if it succeeded, and before the first. Changes with each.
    pub fn join_error(&self) -> watch::Receiver<Option<Error>> {
        self.join_error.subscribe()
    }

    /// Sends the names of a worker's functions only if the node asks for them.
    async fn renew_lease(&self, mut join: RunnerJoinRequest) -> Result<RunnerJoinResponse, Error> {
        let Some(functions) = &self.functions else { return self.calls.renew_lease(join).await };
        join.functions = Some(WorkerFunctions {
            digest: functions.digest.clone(),
            names: Vec::new(),
            batch_names: Vec::new(),
            starting: false,
            application: functions.application.clone(),
            version: functions.version.clone(),
            git_commit: functions.git_commit.clone(),
            registration: functions.registration.clone(),
        });
        let joined = self.calls.renew_lease(join.clone()).await?;
        if !joined.needs_functions {
            self.log_pause(&functions.version, joined.version_paused);
            return Ok(joined);
        }
        join.functions = Some(functions.clone());
        let joined = self.calls.renew_lease(join).await?;
        if joined.needs_functions {
            let detail = "A worker needs at least one function".to_owned();
            return Err(Error {
                code: "SettingInvalid".to_owned(),
                detail,
                outcome: Outcome::Refused,
            });
        }
        self.log_pause(&functions.version, joined.version_paused);
        if !joined.uncovered_functions.is_empty() {
            tracing::warn!(
                functions = joined.uncovered_functions.join(", "),
                "the token lacks the permission `work` for some functions; this worker gets none \
                 of their tasks"
            );
        }
        Ok(joined)
    }

    fn log_pause(&self, version: &str, is_paused: bool) {
        match (self.is_paused.swap(is_paused, Ordering::Relaxed), is_paused) {
            (false, true) => tracing::warn!(
                version,
                "this worker's version is paused, so it gets no new tasks until `bessemer app \
                 resume-version`"
            ),
            (true, false) => tracing::warn!(version, "this worker's version is no longer paused"),
            (false, false) | (true, true) => {}
        }
    }

    fn start(&self, boot: u64) -> RunnerStart {
        RunnerStart { group: self.group, runner: self.runner.to_string(), boot }
    }

    /// Who asks. It has no task before it has joined.
    fn present(&self) -> Option<RunnerStart> {
        self.boot.borrow().map(|boot| self.start(boot))
    }

    /// Says how the runner is heard, when that changes, and now and then while it is not.
    fn tell<T>(&self, joined: &Result<T, Error>) {
        let group = self.group;
        let Err(error) = joined else {
            if self.failures.swap(0, Ordering::Relaxed) > 0 {
                tracing::info!(group, "the runner reconnected to the cluster");
            }
            return;
        };
        if !self.failures.fetch_add(1, Ordering::Relaxed).is_multiple_of(TOLD_PERIOD) {
            return;
        }
        match error.outcome {
            Outcome::Refused => {
                tracing::error!(
                    group,
                    %error,
                    "the cluster rejected this runner; it receives no tasks"
                );
            }
            Outcome::NotDone | Outcome::Unknown => {
                tracing::warn!(
                    group,
                    %error,
                    "the runner cannot reach any node; it starts no tasks until it reconnects"
                );
            }
        }
    }
}

/// Why was told already.
fn failure(error: &Error) -> Failure {
    match error.outcome {
        Outcome::Refused | Outcome::NotDone => Failure::NotDone(NotDone::NoLeader),
        Outcome::Unknown => Failure::Unknown,
    }
}

impl Remote {
    /// From the cache if that has it: the first part tells its hash. Otherwise into the cache.
    async fn fetch(&self, package: PackageId) -> FoundPackage {
        let asked = RunnerPackageRequest { start: self.present(), package: package.0, skip: 0 };
        let gone = |error: Error| {
            tracing::warn!(%package, %error, "cannot download a package");
            Ok(None)
        };
        let mut parts = self.calls.parts(asked);
        let first = match parts.next().await {
            Ok(first) => first,
            Err(error) => return gone(error),
        };
        if let Some(file) = self.packages.open(&first.digest).await? {
            return Ok(Some(Box::new(file)));
        }
        let mut download = self.packages.download(first.data.into()).await?;
        for _ in 1..first.bytes.min(PACKAGE_BYTES_CEILING).div_ceil(PACKAGE_PART_BYTES) {
            match parts.next().await {
                Ok(part) => download = download.append(part.data.into()).await?,
                Err(error) => return gone(error),
            }
        }
        let file = self.packages.keep(&first.digest, download).await?;
        Ok(file.map(|file| Box::new(file) as _))
    }
}

impl Dispatcher for Remote {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async move {
            let (known, boot, leaves) = (self.present(), offer.boot, offer.slots == 0);
            // Once it has joined, it takes the place of no later one; nor does one that leaves.
            let again = known.is_some() || leaves;
            let start = known.unwrap_or_else(|| self.start(boot));
            let joined = self.renew_lease(shapes::join_of(offer, start, again)).await;
            if joined.is_ok() && !leaves {
                self.boot.send_if_modified(|known| {
                    let is_first = known.is_none();
                    known.get_or_insert(boot);
                    is_first
                });
            }
            self.tell(&joined);
            self.join_error.send_replace(joined.as_ref().err().cloned());
            shapes::grant(joined.map_err(|error| failure(&error))?).map_err(|error| {
                tracing::error!(%error, "cannot read the egress plan; upgrade this runner");
                Failure::Unknown
            })
        })
    }

    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream> {
        assert_eq!(runner, self.runner, "a runner asks for itself");
        let (calls, mut joined) = (self.calls.clone(), self.boot.subscribe());
        let start = self.start(0);
        let coming = Box::pin(async move {
            let boot = joined.wait_for(Option::is_some).await.ok().and_then(|boot| *boot);
            // Nobody is there any more to tell.
            let Some(boot) = boot else { return pending().await };
            let start = Some(RunnerStart { boot, ..start });
            next(calls.held(RunnerHeldRequest { start, with_jobs: true, allow_partial: true }))
                .await
        });
        Box::new(Held { coming, jobs: self.jobs.clone(), is_partial: false })
    }

    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>> {
        let asked = GetJobRequest { start: self.present(), task: task.0, attempt };
        Box::pin(async move {
            if let Some(job) = self.jobs.lock().remove(&(task, attempt)) {
                return Some(job);
            }
            let found = match self.calls.job(asked).await {
                Ok(answer) => {
                    answer.job.map(shapes::job).transpose().map_err(|why| why.to_string())
                }
                Err(error) => Err(error.to_string()),
            };
            found.unwrap_or_else(|error| {
                tracing::error!(%task, error, "cannot fetch the details of a task");
                None
            })
        })
    }

    fn warm_plan(
        &self,
        _runner: RunnerId,
        versions: Vec<WarmVersion>,
    ) -> BoxFuture<'_, Option<WarmPlan>> {
        let versions = versions.into_iter().map(warm::version_of).collect();
        let asked = GetWarmPlanRequest { start: self.present(), versions };
        Box::pin(async move {
            let plan = self.calls.warm_plan(asked).await.map(warm::plan);
            plan.inspect_err(|error| tracing::debug!(%error, "cannot fetch the warm plan")).ok()
        })
    }

    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(self.fetch(package))
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            let count = reports.len();
            match self.calls.report(shapes::reports_of(reports, self.present())).await {
                Ok(accepted) => Ok(accepted),
                Err(error) => {
                    tracing::error!(%error, "the cluster permanently rejected a task report");
                    Ok(vec![false; count])
                }
            }
        })
    }
}

/// Jobs that came with a list, by task and attempt, until they are taken or no longer listed.
#[derive(Clone, Default)]
struct Jobs(Arc<Mutex<BTreeMap<(TaskId, u32), Job>>>);

impl Jobs {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(TaskId, u32), Job>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the jobs of a list, and returns its tasks.
    fn receive(&self, mut list: RunnerHeldResponse) -> Vec<HeldTask> {
        let is_partial = list.partial;
        let (new, tasks) = (std::mem::take(&mut list.jobs), shapes::list(list));
        let attempt_of = |id| tasks.iter().find(|held| held.task == id).map(|held| held.attempt);
        let mut jobs = self.lock();
        jobs.retain(|(task, attempt), _| is_partial || attempt_of(*task) == Some(*attempt));
        // An unreadable one is requested again, and its error is logged then.
        let new = new.into_iter().filter_map(|job| shapes::job(job).ok());
        jobs.extend(new.filter_map(|job| Some(((job.task, attempt_of(job.task)?), job))));
        tasks
    }
}

struct Held {
    /// The next list, under way whether or not somebody waits for it.
    coming: Coming,
    jobs: Jobs,
    is_partial: bool,
}

type Coming = BoxFuture<'static, (RunnerHeldResponse, RunnerLists)>;

fn next(mut lists: RunnerLists) -> Coming {
    Box::pin(async move { (lists.next().await, lists) })
}

impl HeldStream for Held {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async move {
            let (list, lists) = (&mut self.coming).await;
            self.coming = next(lists);
            self.is_partial = list.partial;
            Some(self.jobs.receive(list))
        })
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }
}
