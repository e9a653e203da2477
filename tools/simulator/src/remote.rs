//! A machine that runs tasks without being a node: the real runner, which asks the nodes' desks through their
//! doors.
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
use bessemer_service::{Caller, HeldTasks, RunnerDesk, RunnerStart, Service, ServiceError};

use crate::cluster::Cluster;
use crate::doors::Doors;
use crate::runtime::{Clock, Life, Sim, Timeout};
use crate::seed::Rng;
use crate::tasks;
use crate::workers::{Runners, Workshop};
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
        let line = Arc::new(Line {
            sim: sim.clone(),
            life,
            doors: cluster.doors.clone(),
            moves: AtomicUsize::new(rng.below(5) as usize),
            cut: AtomicBool::new(false),
        });
        let runtime: SharedRuntime = Arc::new(sim.runtime(life));
        let runner = RunnerId::new("machine");
        let desks = (0..cluster.settings.groups).map(|group| -> Arc<dyn Dispatcher> {
            Arc::new(Remote { line: line.clone(), group, boot: Arc::default() })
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
                    line.cut.store(true, Ordering::Relaxed);
                    sim.sleep(length).await;
                    line.cut.store(false, Ordering::Relaxed);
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
struct Line {
    sim: Sim,
    life: Life,
    doors: Doors,
    /// Counts the moves; the remainder is the present node.
    moves: AtomicUsize,
    /// Nothing passes.
    cut: AtomicBool,
}

impl Line {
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

/// The desk of one group.
struct Remote {
    line: Arc<Line>,
    group: usize,
    /// The number under which it joined first; 0 until then.
    boot: Arc<AtomicU64>,
}

/// As a door does it for who bears a runner's token.
fn desk(service: &Service, group: usize, boot: u64) -> RunnerDesk {
    let start = RunnerStart { runner: RunnerId::new("machine"), boot };
    let runner = Caller::new(bessemer_service::Principal::Runner { pools: None });
    let desk = service.desk(&runner, group, start);
    desk.ok().flatten().expect("the machine is a runner, and the group is there")
}

impl Remote {
    /// Asks until there is an answer, or a refusal.
    async fn insist<T: Send + 'static>(
        &self,
        call: impl Fn(RunnerDesk) -> BoxFuture<'static, Result<T, ServiceError>>,
    ) -> Option<T> {
        loop {
            let (at, group) = (self.line.here(), self.group);
            let boot = self.boot.load(Ordering::Relaxed);
            let asked = self.line.ask(ANSWER_TIME_MAX, |service| call(desk(&service, group, boot)));
            match asked.await {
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
                let (at, group, offer) = (self.line.here(), self.group, offer.clone());
                let asked = self.line.ask(JOIN_TIME_MAX, move |service| {
                    Box::pin(async move { desk(&service, group, boot).join(offer, again).await })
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
        let (line, group, boot) = (self.line.clone(), self.group, self.boot.clone());
        Box::new(Held(Box::pin(Lists { line, group, boot, open: None }.next())))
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
        let (group, boot) = (self.group, self.boot.load(Ordering::Relaxed));
        Box::pin(async move {
            let asked = self.line.ask(JOIN_TIME_MAX, move |service| {
                Box::pin(async move { desk(&service, group, boot).warm_plan(versions).await })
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

/// The next list, under way whether or not somebody waits for it.
struct Held(BoxFuture<'static, (Vec<HeldTask>, Lists)>);

impl HeldStream for Held {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async move {
            let (tasks, lists) = (&mut self.0).await;
            self.0 = Box::pin(lists.next());
            Some(tasks)
        })
    }
}

/// The place of a node, its process, which takes its end of the line with it, and the runner's start.
type Wire = (usize, Option<Life>, u64);

struct Lists {
    line: Arc<Line>,
    group: usize,
    boot: Arc<AtomicU64>,
    /// What a node goes on telling, and over which line.
    open: Option<(Wire, HeldTasks)>,
}

impl Lists {
    async fn next(mut self) -> (Vec<HeldTask>, Lists) {
        loop {
            let (at, group) = (self.line.here(), self.group);
            let boot = self.boot.load(Ordering::Relaxed);
            let wire = (at, self.line.process(), boot);
            let open = self.open.take().filter(|(before, _)| *before == wire);
            let told = self.line.ask(LIST_TIME_MAX, move |service| {
                Box::pin(async move {
                    let mut held = match open {
                        Some((_, held)) => held,
                        None => desk(&service, group, boot).held(false).await.ok()?,
                    };
                    Some((held.next().await?, held))
                })
            });
            match told.await.flatten() {
                // Another node is asked now.
                Some(_) if self.line.here() != at => {}
                Some((tasks, held)) => {
                    self.open = Some((wire, held));
                    return (tasks, self);
                }
                None => self.line.leave(at).await,
            }
        }
    }
}
