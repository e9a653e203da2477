//! One version of the application, from its import to its runner's exit. A reload starts another.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_client_core::{Error, Outcome};
use bessemer_connection::exit::{Exit, ended};
use bessemer_host::heard::Watched;
use bessemer_host::systemd;
use bessemer_model::CodeName;
use bessemer_remote::{Packages, Remote};
use bessemer_runner::backend::Backend;
use bessemer_runner::process::{Processes, WorkerEgress};
use bessemer_runner::{Activity, Leaving};
use bessemer_seam::runtime::Runtime;
use bessemer_wire_core::v1::RunnerStart;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::application::CurrentFile;
use crate::cluster::members::publish_fallback;
use crate::cluster::refused;
use crate::egress::{Egress, StartingLease};
use crate::health::Health;
use crate::offer::{inherit_name, ready_line};
use crate::output::{Printing, status};
use crate::parent::Parent;
use crate::scratch::Scratch;
use crate::start::{Started, start_command, start_loaders};
use crate::{Worker, celery};

const DRAIN_POLL_PERIOD: Duration = Duration::from_millis(50);
/// How long a stop waits for a starting process, which Celery needs to send `worker_shutdown`.
const RESTART_WAIT_MAX: Duration = Duration::from_secs(30);

/// Why a generation cannot serve any longer.
pub enum Failure {
    /// The cluster refuses the worker, so running tasks cannot report their outcomes.
    Cluster(anyhow::Error),
    /// No process can be forked any more, or another application runs this one's tasks. Running
    /// tasks can finish.
    Application(anyhow::Error),
}

pub struct Generation {
    /// Set if the application is preloaded.
    parent: Option<Parent>,
    processes: Arc<Processes>,
    activity: Arc<Activity>,
    dispatcher: Arc<Printing>,
    /// The error of the newest join.
    joins: watch::Receiver<Option<Error>>,
    /// Until it is printed.
    ready_line: Option<String>,
    egress: Arc<Egress>,
    /// Until the first join: the lease that admits the tunnel, and the one that replaces it.
    leases: Option<(StartingLease, RunnerStart)>,
    /// Dropping it stops the runner.
    stop: oneshot::Sender<()>,
    running: JoinSet<()>,
    /// Follows the rule of ownership while `serve` polls it. It ends if the worker must stop.
    following: Pin<Box<dyn Future<Output = anyhow::Error>>>,
    _publishing: JoinSet<()>,
    scratch: Scratch,
}

impl Generation {
    /// Finds the functions, registers them, starts the processes, and then the runner. An application
    /// that fails to start because the egress tunnel was lost is started again. Cancel-safe.
    pub(super) async fn start(worker: &Worker<'_>) -> anyhow::Result<Generation> {
        loop {
            let mut lease = worker.egress.prepare(&worker.cluster).await?;
            let began = worker.runtime.elapsed();
            match Generation::start_once(worker, &mut lease).await {
                Err(error) if worker.egress.has_lost_tunnel(began).await => {
                    status(&format!(
                        "error: {error:#}\nstarting again, because the egress tunnel was lost"
                    ));
                }
                started => return started,
            }
        }
    }

    /// It borrows the lease, which `has_lost_tunnel` still needs after a failure.
    async fn start_once(
        worker: &Worker<'_>,
        lease: &mut StartingLease,
    ) -> anyhow::Result<Generation> {
        let Worker { args, cluster, .. } = worker;
        let (scratch, mut application) = (Scratch::create()?, args.application.clone());
        application.apply |= args.reload;
        let has_url = args.access.url.iter().any(|url| !url.trim().is_empty());
        let mut found = spawn_blocking(move || application.find(has_url)).await??;
        found.launch.env.extend(cluster.variables.iter().cloned());
        let (publishing, variable) = publish_fallback(&cluster.calls, scratch.path());
        found.launch.env.push(variable);
        found.launch.env.push(CurrentFile::new(scratch.path()).variable());
        found.launch.env.extend(celery::variable(worker, scratch.path()).await?);
        let mut started = match &found.launch.modules {
            Some(modules) => start_loaders(worker, &found, modules, &scratch).await?,
            None => start_command(worker, &found, &scratch).await?,
        };
        inherit_name(worker, &mut started.offer, &started.registration, &scratch)?;
        Ok(Generation::join(worker, started, scratch, publishing, std::mem::take(lease)))
    }

    fn join(
        Worker { args, cluster, runtime, health, printer, egress, .. }: &Worker<'_>,
        Started { offer, registration, processes, parent }: Started,
        scratch: Scratch,
        publishing: JoinSet<()>,
        lease: StartingLease,
    ) -> Generation {
        let functions = registration.handlers.keys().map(|name| CodeName::new(name.as_str()));
        let (functions, processes) = (Vec::from_iter(functions), Arc::new(processes));
        let ready_line = Some(ready_line(&offer, functions.len()));
        let (group, packages) = (cluster.group, Packages::new(scratch.path().join("packages")));
        let desk = Remote::new(cluster.calls.clone(), group, offer.runner.clone(), packages)
            .for_worker(functions, registration.batch_functions.clone(), &registration.version);
        let joins = desk.join_error();
        let start = RunnerStart { group, runner: offer.runner.to_string(), boot: offer.boot };
        let watched = Watched { desk, group, heard: health.heard.clone() };
        let dispatcher = Arc::new(Printing::new(watched, printer.clone()));
        let (activity, (stop, stopped)) = (Arc::new(Activity::default()), oneshot::channel::<()>());
        let stopped = async {
            let _dropped = stopped.await;
            Leaving::HandOver
        };
        let mut running = JoinSet::new();
        running.spawn(processes.clone().maintain_local());
        running.spawn(bessemer_runner::run(
            offer,
            runtime.clone(),
            processes.clone(),
            dispatcher.clone(),
            activity.clone(),
            stopped,
        ));
        let (file, alone_min) =
            (CurrentFile::new(scratch.path()), Duration::from_secs(args.rollback_after_secs));
        let following =
            registration.follow(cluster.session.clone(), start.runner.clone(), file, alone_min);
        Generation {
            following: Box::pin(following),
            parent,
            processes,
            activity,
            dispatcher,
            joins,
            ready_line,
            egress: egress.clone(),
            leases: Some((lease, start)),
            stop,
            running,
            _publishing: publishing,
            scratch,
        }
    }

    /// Keeps `health` current until the cluster refuses the first join, or the token. Any other
    /// refusal may pass, and is only logged. It also returns if the parent exits. Cancel-safe.
    pub async fn serve(&mut self, health: &Health) -> Failure {
        loop {
            tokio::select! {
                changed = self.joins.changed() => if changed.is_err() { break },
                error = &mut self.following => return Failure::Application(error),
                Some(status) = async { Some(self.parent.as_mut()?.exited().await) } => {
                    let why = format!("the application's parent process has exited ({status})");
                    return Failure::Application(ended(Exit::Failure, why));
                }
            }
            let is_fit = self.processes.is_fit().await;
            match &*self.joins.borrow_and_update() {
                None => {
                    health.set_serving(is_fit);
                    if let Some((_starting, own)) = self.leases.take() {
                        self.egress.set_worker(own, self.activity.clone());
                    }
                    if let Some(line) = self.ready_line.take() {
                        status(&line);
                        systemd::ready(&line);
                        self.parent.iter().for_each(Parent::announce_ready);
                    }
                }
                Some(error) if error.outcome != Outcome::Refused => {}
                Some(error) if self.ready_line.is_some() || error.code == "Unauthorized" => {
                    return Failure::Cluster(refused(error));
                }
                Some(_) => health.set_serving(false),
            }
        }
        Failure::Cluster(ended(Exit::Failure, "the worker's runner has stopped"))
    }

    /// Takes no more tasks, waits up to `time_max` for the running ones, and lets idle processes exit.
    pub async fn drain(&self, time_max: Duration, signal: &str) {
        self.activity.drain();
        celery::announce_stop(self.scratch.path());
        self.parent.iter().for_each(|parent| parent.announce_stop(signal));
        let drained = async {
            while !self.activity.is_drained() {
                sleep(DRAIN_POLL_PERIOD).await;
            }
        };
        let started = Instant::now();
        if timeout(time_max, drained).await.is_ok() {
            let left = time_max.saturating_sub(started.elapsed()).min(RESTART_WAIT_MAX);
            if timeout(left, self.restarted()).await.is_err() {
                status("worker_shutdown may not be sent, because no process has started in time");
            }
        } else if !time_max.is_zero() {
            status("stopping the tasks that are still running");
        }
        self.processes.retire_local().await;
        self.egress.flush().await;
    }

    /// Waits for an idle process, if all are being replaced and Celery needs one for its shutdown.
    async fn restarted(&self) {
        while self.processes.awaits_local() && celery::needs_process_to_stop(self.scratch.path()) {
            sleep(DRAIN_POLL_PERIOD).await;
        }
    }

    /// Kills what still runs, and gives its tasks back.
    pub async fn stop(self) {
        drop(self.stop);
        self.running.join_all().await;
        self.dispatcher.interrupt_all();
        if let Some(parent) = self.parent {
            parent.stop().await;
        }
        // The cluster has not heard of this stop, and keeps the tasks for their graces.
        if self.joins.borrow().as_ref().is_some_and(|error| error.outcome != Outcome::Refused) {
            self.scratch.keep();
        }
    }
}
