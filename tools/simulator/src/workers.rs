//! Workers on the machines of the simulation: a backend for the real runner (crate `runner`). Each writes
//! down when it begins and ends, outside of the cluster.
//!
//! Not here: which tasks there are (`tasks.rs`).
//! As on a real machine, a guard ends a worker in time though the node's process stands still or is gone; the
//! next one finds what runs. All end when the machine loses its power.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_duties::Desk;
use bessemer_history::work::{Grace, Run};
use bessemer_model::egress::EgressPlan;
use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::work::{Capabilities, End, Job, Offer, TaskResult, WarmPlan, WarmVersion};
use bessemer_model::{Millis, NodeId, RunnerId, TaskId};
use bessemer_node::Node;
use bessemer_replica::Replica;
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_runner::{Activity, Leaving};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::Dispatcher;
use bessemer_seam::runtime::{Runtime, SharedRuntime};
use futures_util::future::select;
use openraft_rt::{Oneshot as _, OneshotSender};

use crate::batches::Batch;
use crate::doors::Doors;
use crate::node::SimWorld;
use crate::push::chain;
use crate::record::Record;
use crate::runtime::{Life, NodeRuntime, Oneshot, Sim};
use crate::security::worker::Poster;
use crate::signal::Signal;
use crate::tasks::{self, Errand};
use crate::warm::{Instance, Pool};
use crate::worked::Hold;

/// Between the request to end and the end of a worker that does not.
const GRACE: Duration = Duration::from_secs(2);
/// How often a worker that posts checks whether it has ended.
const POLL_PERIOD: Duration = Duration::from_millis(20);

/// What one machine holds of a group's runner, whatever becomes of the node's process. Cheap to clone.
#[derive(Clone, Default)]
pub struct Workshop(Arc<Mutex<Shop>>);

#[derive(Default)]
struct Shop {
    /// Number of the runner's start.
    boot: u64,
    /// Workers that began, until their place is removed.
    begun: BTreeMap<(TaskId, u32), Arc<Worker>>,
    /// Of those, how many another start of the runner has found.
    found: u64,
    /// The runner was told to stop, and may drain first.
    is_draining: bool,
    /// The runner's drain is over, so it may end its attempts.
    is_stopping: bool,
}

impl Workshop {
    fn lock(&self) -> MutexGuard<'_, Shop> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Workers that were found after a restart.
    pub fn found(&self) -> u64 {
        self.lock().found
    }

    /// Ends all workers, and forgets them.
    pub fn lose_power(&self) {
        let begun = std::mem::take(&mut self.lock().begun);
        begun.values().for_each(|worker| worker.order(|orders| orders.gone = true));
    }
}

/// The workers of one runner.
pub struct Workers {
    pub sim: Sim,
    pub life: Life,
    pub node: NodeId,
    /// Number of its group.
    pub group: usize,
    pub doors: Doors,
    pub record: Record,
    pub shop: Workshop,
    pub instances: Pool,
    /// The replica of a runner on a node.
    pub replica: Option<Arc<Replica<SimWorld>>>,
}

impl Backend for Workers {
    fn capabilities(&self) -> Capabilities {
        let egress = self.record.egress.report(self.node, self.group);
        let containers = egress.is_some() || self.node.0.is_multiple_of(2);
        Capabilities { containers, egress, handlers: true, ..Capabilities::default() }
    }

    fn lease_renewed(&self, until: Duration, plan: Option<Arc<EgressPlan>>) {
        self.record.egress.lease_renewed((self.node, self.group), until, plan);
        self.instances.renew(until);
    }

    fn warm_versions(&self) -> Vec<WarmVersion> {
        self.instances.versions()
    }

    fn follow_warm_plan(&self, plan: &WarmPlan) {
        self.instances.follow(plan);
    }

    fn warm_up<'a>(&'a self, job: &'a Job, _package: Option<Package<'a>>) -> BoxFuture<'a, bool> {
        Box::pin(self.instances.warm_up(job))
    }

    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        let mut shop = self.shop.lock();
        (shop.is_draining, shop.is_stopping) = (false, false);
        // Those that were abandoned are over.
        shop.begun.retain(|_, worker| worker.lock().finish != Some(None));
        let place = |((task, attempt), worker): (&(TaskId, u32), &Arc<Worker>)| {
            let (worker, shop) = (worker.clone(), self.shop.clone());
            (*task, *attempt, Box::new(Attempt { worker, shop, instance: None }) as Box<dyn Place>)
        };
        let places: Vec<_> = shop.begun.iter().map(place).collect();
        shop.found += places.len() as u64;
        if places.is_empty() {
            shop.boot = boot;
        }
        let found = Found { boot: shop.boot, places };
        Box::pin(async move { found })
    }

    fn prepare<'a>(
        &'a self,
        attempt: u32,
        job: Job,
        _package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async move {
            let batch = Batch::decode(&job.payload).map(|Batch { errand, result, done }| {
                self.record.batch(self.group, job.task, done);
                (errand, result)
            });
            let (step, result) = batch.or_else(|| chain::errand(&job, &self.record.push)).unzip();
            let errand = (step.or_else(|| Errand::decode(&job.payload)))
                .ok_or_else(|| NoPlace::Task("nobody asks for this".into()))?;
            let is_own = job.headers.is_empty() || job.headers == crate::tasks::headers(errand.uid);
            assert!(is_own, "task {} has the headers of another: {:?}", job.task, job.headers);
            let (instance, is_cold) = self.instances.take(&job).unzip();
            // Some take long, so that much can happen before they begin.
            let runtime = self.sim.runtime(self.life);
            if is_cold != Some(false) {
                runtime
                    .sleep(Duration::from_millis(runtime.random() % errand.prepare_ms_max))
                    .await;
            }
            let run = Run {
                task: job.task,
                attempt,
                code: errand.code,
                runner: self.node,
                uid: errand.uid,
                log_time: newest(&self.doors, self.node, self.group),
                began_ns: 0,
                ended_ns: u64::MAX,
                completed: false,
            };
            let hold = Hold::find(job.warm.as_ref().map_or(&job.program.env, |it| &it.variables));
            let tenant = tasks::tenant_of(errand.code);
            let poster = Poster::of(&job, (tenant, attempt), &self.doors, &self.record.security);
            let worker = Arc::new(Worker {
                sim: self.sim.clone(),
                clock: runtime,
                group: self.group,
                doors: self.doors.clone(),
                record: self.record.clone(),
                errand,
                hold,
                poster,
                result,
                is_cold_start: is_cold == Some(true),
                timeout: Duration::from_millis(job.timeout.0),
                grace: Duration::from_millis(job.terms.grace.0),
                run,
                orders: Mutex::default(),
                ordered: Signal::default(),
                ended: Signal::default(),
            });
            let instance = instance.map(|instance| (instance, self.instances.clone()));
            Ok(Box::new(Attempt { worker, shop: self.shop.clone(), instance }) as Box<dyn Place>)
        })
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        // Nothing is ever left over.
        Box::pin(async {})
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        // A runner leaves before the end of its drain if its node's replica fails meanwhile.
        let has_failed = self.replica.as_ref().is_some_and(|replica| replica.failure().is_some());
        let mut shop = self.shop.lock();
        shop.is_stopping |= shop.is_draining && has_failed;
        Box::pin(async {
            self.instances.close();
            let runs = |worker: &Arc<Worker>| worker.lock().finish.is_none();
            while self.shop.lock().begun.values().any(runs) {
                self.sim.sleep_of(self.life, Duration::from_millis(5)).await;
            }
        })
    }
}

/// Log time of `group` on the runner's node; beside none, the newest there is.
fn newest(doors: &Doors, node: NodeId, group: usize) -> Millis {
    let newest = || doors.statuses(group).iter().map(|(_, status)| status.log_time).max();
    doors.log_time(node, group).or_else(newest).unwrap_or_default()
}

/// What a guard was told, and what it tells.
#[derive(Default)]
struct Orders {
    /// The end of the lease, plus the fixed grace.
    until: Duration,
    /// The end of the granted grace.
    granted_until: Duration,
    /// As `Grace::killed_at`.
    killed_at: Option<Duration>,
    /// When the worker began, and how long it ran.
    began: Option<Duration>,
    ran: Option<Duration>,
    /// When it was asked to end.
    asked_at: Option<Duration>,
    /// It is to end at once.
    gone: bool,
    /// It was to give its message back, and has done so.
    gave_back: bool,
    finish: Option<Option<Finish>>,
}

/// One worker with its guard.
struct Worker {
    sim: Sim,
    /// Of its machine.
    clock: NodeRuntime,
    group: usize,
    doors: Doors,
    record: Record,
    errand: Errand,
    /// Of the message that its task was made of.
    hold: Option<Hold>,
    poster: Option<Poster>,
    /// What it leaves, however it ends.
    result: Option<TaskResult>,
    is_cold_start: bool,
    timeout: Duration,
    /// Its fixed grace.
    grace: Duration,
    /// As it begins.
    run: Run,
    /// Written by the runner, and in the end by the guard.
    orders: Mutex<Orders>,
    ordered: Signal,
    ended: Signal,
}

/// The place of a worker, as its runner holds it. Dropped, as by the death of the node, it leaves the worker
/// alone.
struct Attempt {
    worker: Arc<Worker>,
    shop: Workshop,
    /// If it is warm. One that was found after a restart ends with its attempt.
    instance: Option<(Instance, Pool)>,
}

impl Worker {
    fn lock(&self) -> MutexGuard<'_, Orders> {
        self.orders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn order(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut self.lock());
        self.ordered.set();
    }

    /// Writes down that the worker begins; gives the place.
    fn begin(&self) -> usize {
        let log_time = self.run.log_time.max(newest(&self.doors, self.run.runner, self.group));
        let began_ns = self.sim.now().as_nanos() as u64;
        self.record.run_begins(self.group, Run { log_time, began_ns, ..self.run.clone() })
    }

    async fn give_back(self: Arc<Worker>) {
        let tenant = tasks::tenant_of(self.errand.code);
        let Some(hold) = self.hold.clone() else { return };
        if hold.give_back(&self.doors, tenant, self.run.runner).await {
            self.record.gave_back(self.group, self.run.task);
            self.order(|orders| orders.gave_back = true);
        }
    }

    /// Posts with the attempt's token at its start, and after its end, like a leaked process.
    async fn post(self: Arc<Worker>, mut poster: Poster) {
        poster.post().await;
        // `ended` wakes only one waiter, which is the runner.
        while self.lock().finish.is_none() {
            self.sim.sleep(POLL_PERIOD).await;
        }
        // Another attempt follows one that ended without a result.
        let late_posts = if self.lock().finish == Some(None) { 4 } else { 1 };
        for _ in 0..late_posts {
            self.sim.sleep(poster.delay()).await;
            poster.post().await;
        }
    }

    /// Ends the worker in time, and writes that down at its place.
    async fn guard(self: Arc<Worker>, place: usize) {
        let began = self.clock.elapsed();
        self.lock().began = Some(began);
        let finish = loop {
            let now = self.clock.elapsed();
            match self.next(began, now) {
                Ok(finish) => break finish,
                Err(at) => {
                    select(self.clock.sleep(at - now), pin!(self.ordered.wait())).await;
                }
            }
        };
        let completed = finish.as_ref().is_some_and(|finish| finish.end == End::Complete);
        let ended_ns = self.sim.now().as_nanos() as u64;
        self.record.run_ends(self.group, place, ended_ns, completed);
        let Orders { until, granted_until, killed_at, .. } = *self.lock();
        if !self.grace.is_zero() || !granted_until.is_zero() {
            let ends_at = if self.grace.is_zero() { granted_until } else { until };
            let killed_at = killed_at.filter(|_| finish.is_none());
            let Run { task, attempt, .. } = self.run;
            self.record.grace(self.group, Grace { task, attempt, ends_at, killed_at });
        }
        self.lock().ran = Some(self.clock.elapsed() - began);
        self.record.wrote(self.run.task, self.run.attempt, self.written());
        self.lock().finish = Some(finish);
        self.ended.set();
    }

    fn ran(&self) -> Duration {
        let orders = self.lock();
        let lasts = || orders.began.map_or(Duration::ZERO, |began| self.clock.elapsed() - began);
        orders.ran.unwrap_or_else(lasts)
    }

    fn written(&self) -> u64 {
        self.errand.written(self.ran())
    }

    async fn finished(&self) -> Option<Finish> {
        loop {
            let finish = self.lock().finish.clone();
            if let Some(finish) = finish {
                return finish;
            }
            self.ended.wait().await;
        }
    }

    /// How it has ended, or when to look again.
    fn next(&self, began: Duration, now: Duration) -> Result<Option<Finish>, Duration> {
        let orders = self.lock();
        let finish = |end| Ok(Some(Finish { end, why: String::new(), cause: None }));
        let done = began + self.errand.lasts;
        let until = orders.until.max(orders.granted_until);
        if orders.gone || now >= until {
            return Ok(None);
        }
        let killed_at = orders.asked_at.map(|asked_at| asked_at + GRACE);
        let obeys = self.errand.obeys || now >= done;
        if killed_at.is_some_and(|killed_at| obeys || now >= killed_at) {
            return finish(End::Cancelled);
        }
        if now >= done {
            let fails = self.errand.fails || self.errand.gives_back && !orders.gave_back;
            return finish(if fails { End::Error } else { End::Complete });
        }
        if now >= began + self.timeout {
            return finish(End::TimedOut);
        }
        let next = done.min(until).min(began + self.timeout);
        Err(killed_at.map_or(next, |killed_at| next.min(killed_at)))
    }
}

impl Place for Attempt {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        let until = until + self.worker.grace;
        self.worker.order(|orders| orders.until = until);
        if self.worker.clock.elapsed() >= until {
            // As the guard does it: what comes too late never begins.
            self.worker.lock().finish = Some(None);
            self.worker.ended.set();
            return Box::pin(async {});
        }
        let key = (self.worker.run.task, self.worker.run.attempt);
        self.shop.lock().begun.insert(key, self.worker.clone());
        // Not a task of the node: it goes on when that stands still.
        let place = self.worker.begin();
        self.worker.sim.spawn(Life::HARNESS, self.worker.clone().guard(place));
        if let Some(poster) = self.worker.poster.clone() {
            self.worker.sim.spawn(Life::HARNESS, self.worker.clone().post(poster));
        }
        if self.worker.errand.gives_back {
            self.worker.sim.spawn(Life::HARNESS, self.worker.clone().give_back());
        }
        Box::pin(async {})
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.worker.order(|orders| orders.until = until + self.worker.grace);
        Box::pin(async {})
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.worker.order(|orders| orders.granted_until = until);
        Box::pin(async {})
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        let now = self.worker.clock.elapsed();
        self.worker.order(|orders| orders.asked_at = orders.asked_at.or(Some(now)));
        Box::pin(async {})
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(self.worker.finished())
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        let bytes = self.worker.written();
        let tail = self.worker.errand.log(bytes.saturating_sub(LOG_BYTES_MAX as u64)..bytes);
        Box::pin(async move { Log { tail, bytes } })
    }

    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart> {
        let written = self.worker.written();
        let from = from.max(written.saturating_sub(LOG_BYTES_MAX as u64));
        let bytes = self.worker.errand.log(from..written.min(from + bytes_max as u64));
        Box::pin(async move { LogPart { from, bytes } })
    }

    fn result(&mut self) -> BoxFuture<'_, Result<Option<TaskResult>, String>> {
        Box::pin(async { Ok(self.worker.result.clone()) })
    }

    fn times(&self) -> Times {
        Times {
            run: self.worker.ran(),
            is_cold_start: self.worker.is_cold_start,
            ..Times::default()
        }
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let key = (self.worker.run.task, self.worker.run.attempt);
            // One that never began has nothing to end.
            if self.shop.lock().begun.contains_key(&key) {
                let killed_at =
                    (!self.shop.lock().is_stopping).then(|| self.worker.clock.elapsed());
                self.worker.order(|orders| (orders.gone, orders.killed_at) = (true, killed_at));
                let end = self.worker.finished().await.map(|finish| finish.end);
                self.shop.lock().begun.remove(&key);
                if let (Some(End::Complete | End::Error), Some((instance, pool))) =
                    (end, self.instance)
                {
                    pool.release(instance);
                }
            }
        })
    }
}

const DRAIN_ON_STOP: Duration = Duration::from_secs(2);

/// A runner's dispatcher, and the replica behind it if both are on the same node.
pub type Source = (Arc<dyn Dispatcher>, Option<Arc<Replica<SimWorld>>>);

/// The runners beside a node's replicas: one of each group.
pub struct Runners(Vec<(Signal, <Oneshot as openraft_rt::Oneshot>::Receiver<()>)>);

impl Runners {
    /// Starts them on the node of `life`, with so many slots each; none with none. `shops` are its machine's, one
    /// of each group.
    pub fn start(
        runtime: &SharedRuntime,
        (node, life): (&Node<SimWorld>, Life),
        (slots, shops): (u32, &[Workshop]),
        seen: (&Doors, &Record),
    ) -> Runners {
        let me = Consensus::status(&*node.replicas()[0]).me;
        let desk = |replica: &Arc<Replica<SimWorld>>| -> Source {
            let keyring = node.service().keyring().clone();
            (Arc::new(Desk::new(replica.clone(), runtime.clone(), keyring)), Some(replica.clone()))
        };
        let desks =
            if slots == 0 { Vec::new() } else { node.replicas().iter().map(desk).collect() };
        Runners::begin(runtime, (me, RunnerId::of_node(me), life), (slots, shops), desks, seen)
    }

    /// Starts one for the desk of each group, on the machine of `life`.
    pub fn begin(
        runtime: &SharedRuntime,
        (me, runner, life): (NodeId, RunnerId, Life),
        (slots, shops): (u32, &[Workshop]),
        desks: Vec<Source>,
        (doors, record): (&Doors, &Record),
    ) -> Runners {
        record.egress.start(me, life);
        let pool = if runner.is_of_node() { tasks::pool() } else { tasks::machine_pool() };
        let start = |(group, (desk, replica)): (usize, Source)| {
            let boot = runtime.random();
            // Half of the runners drain before they stop.
            let drains = boot.is_multiple_of(2);
            let transient = !runner.is_of_node() && drains;
            let offer = Offer {
                capabilities: Some(Capabilities { transient, ..Capabilities::default() }),
                runner: runner.clone(),
                boot,
                slots,
                pools: vec![pool.clone()],
            };
            let workers = Workers {
                sim: Sim::current(),
                life,
                node: me,
                group,
                doors: doors.clone(),
                record: record.clone(),
                shop: shops[group].clone(),
                instances: record.warm.add_pool(life, me),
                replica,
            };
            let (stop, (ended, end)) = (Signal::default(), Oneshot::channel());
            let (runs, stopped, shop) = (runtime.clone(), stop.clone(), shops[group].clone());
            runtime.spawn(Box::pin(async move {
                // Operators choose one or the other.
                let keeps = runs.random().is_multiple_of(2);
                let activity = Arc::new(Activity::default());
                let (drain, clock) = (activity.clone(), runs.clone());
                let stop = async move {
                    stopped.wait().await;
                    shop.lock().is_draining = true;
                    for request in [Activity::drain, Activity::interrupt] {
                        if drains && !keeps {
                            request(&drain);
                            let deadline = clock.elapsed() + DRAIN_ON_STOP;
                            while !drain.is_drained() && clock.elapsed() < deadline {
                                clock.sleep(DRAIN_ON_STOP / 20).await;
                            }
                        }
                    }
                    shop.lock().is_stopping = true;
                    if keeps { Leaving::Keep } else { Leaving::HandOver }
                };
                bessemer_runner::run(offer, runs, Arc::new(workers), desk, activity, stop).await;
                // Nobody waits for it when the node dies.
                let _ = ended.send(());
            }));
            (stop, end)
        };
        Runners(desks.into_iter().enumerate().map(start).collect())
    }

    /// Ends them, and what they run unless they keep it.
    pub async fn stop(self) {
        self.0.iter().for_each(|(stop, _)| stop.set());
        for (_, end) in self.0 {
            // It has ended either way.
            let _ = end.await;
        }
    }
}
