//! A machine that runs tasks without being a node: the real runner, which asks the nodes' desks through their
//! doors. The workers of `ahead` use the same connection.
//!
//! Not here: gRPC and its client's end (crates `client` and `remote`), which need sockets. Calls take the same
//! way here: to one node, and to the next when that is silent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report, WarmPlan, WarmVersion};
use bessemer_model::{Failure, NodeId, NotDone, PackageId, RunnerId, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;
use bessemer_service::{
    Caller, HeldTasks, Principal, RunnerDesk, RunnerStart, Service, ServiceError, WorkerFunctions,
    WorkerJoin,
};

use crate::cluster::Cluster;
use crate::doors::Doors;
use crate::runtime::{Clock, Life, Sim, Timeout};
use crate::seed::Rng;
use crate::tasks;
use crate::workers::{Runners, Source, Workshop};
use crate::workload::Workload;

/// The number by which the judge knows it. No node has it.
pub const MACHINE: NodeId = NodeId(1_000);
/// As `crates/client-core/src/runner.rs` has them.
const JOIN_TIME_MAX: Duration = Duration::from_secs(2);
const JOIN_PATIENCE: Duration = Duration::from_secs(5);
const LIST_TIME_MAX: Duration = Duration::from_secs(3);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

/// Runs the machine, with mishaps of its own until the workload stops; then it goes on, and finishes what it has.
pub async fn run(cluster: Cluster, workload: Arc<Workload>, mut rng: Rng) {
    let sim = cluster.sim.clone();
    let clock = Clock::new(rng.below(1_000_000), rng.between(0, 1_000) as i64 - 500, 0);
    let shops: Vec<_> = (0..cluster.settings.groups).map(|_| Workshop::default()).collect();
    loop {
        let life = sim.begin_life(MACHINE, clock.clone());
        let line = Line::new(&sim, life, &cluster.doors, rng.below(5) as usize);
        let runtime: SharedRuntime = Arc::new(sim.runtime(life));
        let runner = RunnerId::new("machine");
        let desks = (0..cluster.settings.groups).map(|group| -> Source {
            let caller = Caller::new(Principal::Runner { pools: None });
            let identity = Identity { name: "machine", caller, functions: None };
            (Arc::new(Remote::new(line.clone(), group, identity)), None)
        });
        let (me, slots) = ((MACHINE, runner, life), (cluster.settings.slots, &shops[..]));
        let seen = (&cluster.doors, &cluster.record);
        let runners = Runners::begin(&runtime, me, slots, desks.collect(), seen);
        if !workload.is_machine_shared() {
            tasks::share_machine(&workload, &mut rng).await;
        }
        loop {
            sim.sleep(Duration::from_millis(rng.between(1_000, 9_000))).await;
            if workload.stopped() {
                return;
            }
            let length = Duration::from_millis(rng.below(16_000));
            match rng.below(5) {
                0 => {
                    // Many outlast the lease, and some also a grace.
                    let length = length * 2;
                    sim.note(format_args!("machine cut off for {length:?}"));
                    line.set_cut(true);
                    sim.sleep(length).await;
                    line.set_cut(false);
                }
                1 => {
                    sim.note(format_args!("machine stands still for {length:?}"));
                    sim.set_paused(life, true);
                    sim.sleep(length).await;
                    sim.set_paused(life, false);
                }
                2 => {
                    sim.note(format_args!("machine stops"));
                    runners.stop().await;
                    break;
                }
                3 => {
                    sim.note(format_args!("machine loses power"));
                    shops.iter().for_each(Workshop::lose_power);
                    break;
                }
                _ => {
                    sim.note(format_args!("its runner is killed"));
                    break;
                }
            }
        }
        sim.kill(life);
        sim.sleep(Duration::from_millis(rng.below(3_000))).await;
    }
}

/// Where the runners of all groups ask.
pub(crate) struct Line {
    sim: Sim,
    life: Life,
    doors: Doors,
    /// Counts the moves; the remainder is the present node.
    moves: AtomicUsize,
    /// Nothing passes.
    cut: AtomicBool,
}

impl Line {
    pub(crate) fn new(sim: &Sim, life: Life, doors: &Doors, moves: usize) -> Arc<Line> {
        let (moves, cut) = (AtomicUsize::new(moves), AtomicBool::new(false));
        Arc::new(Line { sim: sim.clone(), life, doors: doors.clone(), moves, cut })
    }

    pub(crate) fn set_cut(&self, is_cut: bool) {
        self.cut.store(is_cut, Ordering::Relaxed);
    }

    fn here(&self) -> usize {
        self.moves.load(Ordering::Relaxed)
    }

    /// Of the present node.
    fn process(&self) -> Option<Life> {
        let nodes = self.doors.nodes();
        self.doors.door(nodes[self.here() % nodes.len()]).map(|door| door.life)
    }

    async fn leave(&self, at: usize) {
        let _ = self.moves.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
        self.sim.sleep_of(self.life, PAUSE).await;
    }

    /// What the present node answers; `None` when it does not, in time.
    async fn ask<T: Send + 'static>(
        &self,
        longest: Duration,
        call: impl FnOnce(Arc<Service>) -> BoxFuture<'static, T>,
    ) -> Option<T> {
        let nodes = self.doors.nodes();
        let door = self.doors.door(nodes[self.here() % nodes.len()])?;
        let is_cut = || self.cut.load(Ordering::Relaxed);
        if is_cut() {
            self.sim.sleep_of(self.life, longest).await;
            return None;
        }
        let asked = self.doors.call(door, longest, |node| call(node.service().clone()));
        let answer = Timeout::new(Box::pin(asked), self.sim.sleep_of(self.life, longest)).await;
        answer.ok().flatten().filter(|_| !is_cut())
    }
}

/// What a node knows of a runner or worker from its token and its requests.
pub(crate) struct Identity {
    pub name: &'static str,
    pub caller: Caller,
    /// Set for a worker, which also takes partial lists.
    pub functions: Option<WorkerFunctions>,
}

/// The desk of one group.
#[derive(Clone)]
pub(crate) struct Remote {
    line: Arc<Line>,
    group: usize,
    identity: Arc<Identity>,
    /// The number under which it joined first; 0 until then.
    boot: Arc<AtomicU64>,
}

impl Remote {
    pub(crate) fn new(line: Arc<Line>, group: usize, identity: Identity) -> Remote {
        Remote { line, group, identity: Arc::new(identity), boot: Arc::default() }
    }

    /// Calls the desk of the present node, as a door does it. `None` when that does not respond in
    /// time, or does not know a worker's project yet.
    async fn ask<T: Send + 'static>(
        &self,
        (boot, longest): (u64, Duration),
        call: impl FnOnce(RunnerDesk) -> BoxFuture<'static, T>,
    ) -> Option<T> {
        let start = RunnerStart { runner: RunnerId::new(self.identity.name), boot };
        let asked = self.line.ask(longest, |service| {
            let desk = service.desk(&self.identity.caller, self.group, start);
            let called = desk.ok().flatten().map(call);
            Box::pin(async move { Some(called?.await) })
        });
        asked.await.flatten()
    }

    /// Asks until there is an answer, or a refusal.
    async fn insist<T: Send + 'static>(
        &self,
        call: impl Fn(RunnerDesk) -> BoxFuture<'static, Result<T, ServiceError>> + Sync,
    ) -> Option<T> {
        loop {
            let (at, boot) = (self.line.here(), self.boot.load(Ordering::Relaxed));
            match self.ask((boot, ANSWER_TIME_MAX), &call).await {
                Some(Ok(answer)) => return Some(answer),
                Some(Err(ServiceError::Rejected(_) | ServiceError::Forbidden(_))) => return None,
                Some(Err(_)) | None => self.line.leave(at).await,
            }
        }
    }
}

impl Dispatcher for Remote {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async move {
            let began = self.line.sim.now();
            let (known, first) = (self.boot.load(Ordering::Relaxed), offer.boot);
            let (again, leaves) = (known != 0 || offer.slots == 0, offer.slots == 0);
            let boot = if known == 0 { first } else { known };
            while self.line.sim.now() < began + JOIN_PATIENCE {
                let (at, offer) = (self.line.here(), offer.clone());
                let functions = self.identity.functions.clone();
                let asked = self.ask((boot, JOIN_TIME_MAX), move |desk| {
                    Box::pin(async move {
                        let Some(functions) = functions else {
                            return desk.join(offer, again).await;
                        };
                        match desk.join_worker(offer, again, functions).await? {
                            WorkerJoin::Joined { grant, .. } => Ok(grant),
                            WorkerJoin::NeedsFunctions => unreachable!("every join names them"),
                        }
                    })
                });
                match asked.await {
                    Some(Ok(grant)) => {
                        if !leaves {
                            self.boot.store(boot, Ordering::Relaxed);
                        }
                        return Ok(grant);
                    }
                    Some(Err(ServiceError::RunnerTaken { .. })) => break,
                    Some(Err(_)) | None => self.line.leave(at).await,
                }
            }
            Err(Failure::NotDone(NotDone::NoLeader))
        })
    }

    fn held(&self, _runner: RunnerId) -> Box<dyn HeldStream> {
        let coming = Box::pin(Lists { remote: self.clone(), open: None }.next());
        Box::new(Held { coming, is_partial: false })
    }

    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(async move {
            let job = move |desk: RunnerDesk| -> BoxFuture<'static, _> {
                Box::pin(async move { desk.job(task, attempt).await })
            };
            self.insist(job).await.flatten()
        })
    }

    fn warm_plan(
        &self,
        _runner: RunnerId,
        versions: Vec<WarmVersion>,
    ) -> BoxFuture<'_, Option<WarmPlan>> {
        let boot = self.boot.load(Ordering::Relaxed);
        Box::pin(async move {
            let asked = self.ask((boot, JOIN_TIME_MAX), move |desk| {
                Box::pin(async move { desk.warm_plan(versions).await })
            });
            asked.await?.ok()
        })
    }

    fn package(&self, _package: PackageId) -> BoxFuture<'_, FoundPackage> {
        unreachable!("no errand has a package")
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            let report = |desk: RunnerDesk| -> BoxFuture<'static, _> {
                let reports = reports.clone();
                Box::pin(async move { desk.report(reports).await })
            };
            Ok(self.insist(report).await.unwrap_or_else(|| vec![false; reports.len()]))
        })
    }
}

struct Held {
    /// The next list, under way whether or not somebody waits for it.
    coming: BoxFuture<'static, (Vec<HeldTask>, Lists)>,
    is_partial: bool,
}

impl HeldStream for Held {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async move {
            let (tasks, lists) = (&mut self.coming).await;
            self.is_partial = lists.open.as_ref().is_some_and(|(_, held)| held.is_partial());
            self.coming = Box::pin(lists.next());
            Some(tasks)
        })
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }
}

/// The place of a node, its process, which takes its end of the line with it, and the runner's start.
type Wire = (usize, Option<Life>, u64);

struct Lists {
    remote: Remote,
    /// What a node goes on telling, and over which line.
    open: Option<(Wire, HeldTasks)>,
}

impl Lists {
    async fn next(mut self) -> (Vec<HeldTask>, Lists) {
        loop {
            let Remote { line, identity, boot, .. } = &self.remote;
            let (at, boot) = (line.here(), boot.load(Ordering::Relaxed));
            let (wire, allows_partial) = ((at, line.process(), boot), identity.functions.is_some());
            let open = self.open.take().filter(|(before, _)| *before == wire);
            let told = self.remote.ask((boot, LIST_TIME_MAX), move |desk| {
                Box::pin(async move {
                    let mut held = match open {
                        Some((_, held)) => held,
                        None => desk.held(allows_partial).await.ok()?,
                    };
                    Some((held.next().await?, held))
                })
            });
            match told.await.flatten() {
                // Another node is asked now.
                Some(_) if line.here() != at => {}
                Some((tasks, held)) => {
                    self.open = Some((wire, held));
                    return (tasks, self);
                }
                None => line.leave(at).await,
            }
        }
    }
}
