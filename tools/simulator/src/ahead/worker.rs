//! A project's worker: the production runner between a simulated backend and its connection, both of
//! which write to the ledger.
//!
//! The backend has room for any number of attempts, so only the runner keeps them within the places.

use std::collections::BTreeMap;
use std::future::ready;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::work::{Capabilities, End, Event, Grant, HeldTask, Job, Offer, Report};
use bessemer_model::{
    CodeName, Failure, NodeId, PackageId, Permission, Role, RunnerId, ScopedAction, TaskId, TokenId,
};
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_runner::{Activity, Leaving};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;
use bessemer_service::{Caller, Principal, WorkerFunctions};
use futures_util::future::select;

use super::ledger::{Boot, Ledger, Run, Sighting};
use super::{Shape, WORKERS, pool, project, raft_group};
use crate::remote::{Identity, Line, MACHINE, Remote};
use crate::runtime::{Clock, Life, Sim};
use crate::seed::Rng;
use crate::signal::Signal;
use crate::workload::Workload;

/// A worker's fault waits this long for a task that is assigned ahead.
const FAULT_WAIT_MAX: Duration = Duration::from_secs(5);
/// A repeated return comes within this, so it often meets the task's next assignment.
const REPEAT_MS_MAX: u64 = 90;

/// Runs the worker with this index in `WORKERS`, and restarts it after a drain or its death.
pub(super) async fn supervise(workload: Arc<Workload>, index: usize, project: u64, mut rng: Rng) {
    let (sim, name) = (&workload.sim, WORKERS[index].name);
    let clock = Clock::new(rng.below(1_000_000), rng.between(0, 1_000) as i64 - 500, 0);
    let ms = Duration::from_millis;
    loop {
        let life = sim.begin_life(NodeId(MACHINE.0 + 1 + index as u64), clock.clone());
        let line = Line::new(sim, life, &workload.doors, rng.below(5) as usize);
        let worker = Worker::new(&workload, (index, life), line.clone(), rng.fork());
        let (drain, ended) = (Signal::default(), Signal::default());
        sim.spawn(life, worker.clone().run(project, drain.clone(), ended.clone()));
        loop {
            sim.sleep(ms(rng.between(2_000, 10_000))).await;
            // The signal may be left from an earlier burst.
            for _ in 0..2 {
                select(pin!(worker.0.has_ahead.wait()), pin!(sim.sleep(FAULT_WAIT_MAX))).await;
            }
            sim.sleep(Duration::from_micros(rng.below(3_000))).await;
            if workload.stopped() {
                return;
            }
            match rng.below(4) {
                0 => {
                    // Some end just before the cluster notices the end of the lease, and some after.
                    let length = ms(*rng.pick(&[30, 300, 7_000, 10_500, 14_000]));
                    sim.note(format_args!("{name} is partitioned for {length:?}"));
                    line.set_cut(true);
                    sim.sleep(length).await;
                    line.set_cut(false);
                }
                1 => {
                    sim.note(format_args!("{name} dies"));
                    break;
                }
                _ => {
                    sim.note(format_args!("{name} drains"));
                    drain.set();
                    ended.wait().await;
                    break;
                }
            }
        }
        sim.kill(life);
        worker.end_runs();
        sim.sleep(ms(rng.below(500))).await;
    }
}

fn identity(shape: Shape) -> Identity {
    let allow = shape.functions.iter().map(|name| Permission::exactly(ScopedAction::Work, name));
    let token = Principal::Token {
        project: project(),
        id: TokenId::new("worker"),
        name: "worker".into(),
        role: Role::Member,
        allow: allow.collect(),
    };
    let functions = WorkerFunctions {
        digest: shape.name.into(),
        names: shape.functions.iter().map(|name| CodeName::new(*name)).collect(),
        batch_names: Default::default(),
        version: None,
        is_starting: false,
    };
    Identity { name: shape.name, caller: Caller::new(token), functions: Some(functions) }
}

/// One start of a worker.
#[derive(Clone)]
struct Worker(Arc<Process>);

struct Process {
    shape: Shape,
    /// Its index in `Observed::boots`.
    boot: usize,
    sim: Sim,
    runtime: SharedRuntime,
    remote: Remote,
    ledger: Ledger,
    /// Set whenever it is told of a task that was assigned ahead.
    has_ahead: Signal,
    state: Mutex<State>,
}

struct State {
    rng: Rng,
    /// Indexes in `Observed::sightings`, by `HeldTask::key`.
    sightings: BTreeMap<(u64, TaskId, u32), usize>,
    /// The same of the newest assignment with each attempt's number.
    newest: BTreeMap<(TaskId, u32), usize>,
    /// Report commands in flight, since when there have been any, and when one was last answered.
    reports: u32,
    busy_since: Duration,
    answered_at: Duration,
}

impl Worker {
    fn new(workload: &Workload, (index, life): (usize, Life), line: Arc<Line>, rng: Rng) -> Worker {
        let (shape, ledger) = (WORKERS[index], workload.record.ahead.clone());
        let boot = ledger.lock().boots.len();
        ledger.lock().boots.push(Boot { worker: index, drained_at: None });
        Worker(Arc::new(Process {
            shape,
            boot,
            sim: workload.sim.clone(),
            runtime: Arc::new(workload.sim.runtime(life)),
            remote: Remote::new(line, raft_group(workload.groups()), identity(shape)),
            ledger,
            has_ahead: Signal::default(),
            state: Mutex::new(State {
                rng,
                sightings: BTreeMap::new(),
                newest: BTreeMap::new(),
                reports: 0,
                busy_since: Duration::ZERO,
                answered_at: Duration::ZERO,
            }),
        }))
    }

    async fn run(self, project: u64, drain: Signal, ended: Signal) {
        let Process { shape, boot, sim, runtime, ledger, .. } = &*self.0;
        let offer = Offer {
            runner: RunnerId::of_worker(project, shape.name),
            boot: runtime.random() | 1,
            slots: shape.processes,
            pools: vec![pool()],
            capabilities: Some(Capabilities { threads: shape.threads, ..Capabilities::default() }),
        };
        let activity = Arc::<Activity>::default();
        let stop = async {
            drain.wait().await;
            ledger.lock().boots[*boot].drained_at = Some(sim.now());
            activity.drain();
            while !activity.is_drained() {
                runtime.sleep(Duration::from_millis(50)).await;
            }
            Leaving::HandOver
        };
        let (own, runtime) = (Arc::new(self.clone()), runtime.clone());
        bessemer_runner::run(offer, runtime, own.clone(), own, activity.clone(), stop).await;
        ended.set();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sighting(&self, task: TaskId, attempt: u32, number: Option<u64>) -> usize {
        self.state().sightings[&(number.unwrap_or(0), task, attempt)]
    }

    /// Sets one time of a sighting to now.
    fn stamp(&self, sighting: usize, field: fn(&mut Sighting) -> &mut Option<Duration>) {
        field(&mut self.0.ledger.lock().sightings[sighting]).get_or_insert(self.0.sim.now());
    }

    fn note_listed(&self, held: &HeldTask) {
        let (mut state, mut observed) = (self.state(), self.0.ledger.lock());
        let next = observed.sightings.len();
        let index = *state.sightings.entry(held.key()).or_insert(next);
        if index == next {
            state.newest.insert((held.task, held.attempt), index);
            observed.sightings.push(Sighting {
                boot: self.0.boot,
                held: held.clone(),
                is_cancelled: false,
                taken_at: None,
                fetched_at: None,
                turn_at: None,
                ready_at: None,
                returned_at: None,
            });
            if held.terms.ahead.is_some() {
                self.0.has_ahead.set();
            }
        }
        if held.cancelled && observed.runs.iter().all(|run| run.sighting != index) {
            observed.sightings[index].is_cancelled = true;
        }
    }

    /// Notes a return, and may send it once more, as a client does whose response was lost.
    fn note_return(&self, report: &Report, number: u64) {
        let index = self.sighting(report.task, report.attempt, Some(number));
        let mut state = self.state();
        self.0.ledger.lock().sightings[index].returned_at.get_or_insert(state.busy_since);
        if state.rng.chance(500_000) {
            let delay = Duration::from_millis(state.rng.below(REPEAT_MS_MAX));
            let (process, report) = (self.0.clone(), report.clone());
            self.0.runtime.spawn(Box::pin(async move {
                process.runtime.sleep(delay).await;
                drop(process.remote.report(vec![report]).await);
            }));
        }
    }

    /// Its tasks end with it.
    fn end_runs(&self) {
        let observed = &mut *self.0.ledger.lock();
        for run in &mut observed.runs {
            if observed.sightings[run.sighting].boot == self.0.boot {
                run.time.end = run.time.end.min(self.0.sim.now());
            }
        }
    }
}

impl Dispatcher for Worker {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        self.0.remote.join(offer)
    }

    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream> {
        Box::new(Lists { worker: self.clone(), inner: self.0.remote.held(runner) })
    }

    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(async move {
            let sighting = self.state().newest[&(task, attempt)];
            self.stamp(sighting, |it| &mut it.taken_at);
            let job = self.0.remote.job(task, attempt).await;
            self.stamp(sighting, |it| &mut it.fetched_at);
            job
        })
    }

    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage> {
        self.0.remote.package(package)
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            let delay = {
                let (mut state, now) = (self.state(), self.0.sim.now());
                if state.reports == 0 && now > state.answered_at + super::check::SLACK {
                    state.busy_since = now;
                }
                state.reports += 1;
                Duration::from_micros(state.rng.below(2_000))
            };
            for report in &reports {
                if let Event::Unstarted(number) = report.event {
                    self.note_return(report, number);
                }
            }
            // So that commands overtake each other.
            self.0.runtime.sleep(delay).await;
            let accepted = self.0.remote.report(reports).await;
            let mut state = self.state();
            (state.reports, state.answered_at) = (state.reports - 1, self.0.sim.now());
            accepted
        })
    }
}

struct Lists {
    worker: Worker,
    inner: Box<dyn HeldStream>,
}

impl HeldStream for Lists {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async move {
            let tasks = self.inner.next().await?;
            tasks.iter().for_each(|held| self.worker.note_listed(held));
            Some(tasks)
        })
    }

    fn is_partial(&self) -> bool {
        self.inner.is_partial()
    }
}

impl Backend for Worker {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(ready(Found { boot, places: Vec::new() }))
    }

    fn prepare<'a>(
        &'a self,
        attempt: u32,
        job: Job,
        _package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async move {
            let sighting = self.sighting(job.task, attempt, job.terms.ahead.map(|it| it.number));
            self.stamp(sighting, |it| &mut it.turn_at);
            let (replacement_ms, length_ms) = {
                let rng = &mut self.state().rng;
                let (is_replaced, is_long) = (rng.chance(20_000), rng.chance(50_000));
                let short = rng.between(1, 8).min(rng.between(1, 8));
                (
                    is_replaced.then(|| rng.below(40)),
                    if is_long { rng.between(25, 60) } else { short },
                )
            };
            if let Some(ms) = replacement_ms {
                self.0.runtime.sleep(Duration::from_millis(ms)).await;
            }
            self.stamp(sighting, |it| &mut it.ready_at);
            Ok(Box::new(Thread {
                worker: self.clone(),
                sighting,
                length: Duration::from_millis(length_ms),
                grace: Duration::from_millis(job.terms.grace.0),
                until: Duration::ZERO,
                run: None,
                end: End::Complete,
            }) as Box<dyn Place>)
        })
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.end_runs();
        Box::pin(ready(()))
    }
}

/// The place of one attempt. Its times are by the worker's clock.
struct Thread {
    worker: Worker,
    sighting: usize,
    length: Duration,
    /// Its fixed grace, and the time until which it may run.
    grace: Duration,
    until: Duration,
    /// Its index in `Observed::runs`, and when it started.
    run: Option<(usize, Duration)>,
    end: End,
}

impl Thread {
    fn allow(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.until = self.until.max(until);
        Box::pin(ready(()))
    }

    fn end_run(&self) {
        let Process { ledger, sim, .. } = &*self.worker.0;
        if let Some((run, _)) = self.run {
            let time = &mut ledger.lock().runs[run].time;
            time.end = time.end.min(sim.now());
        }
    }
}

impl Place for Thread {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        let Process { ledger, sim, runtime, .. } = &*self.worker.0;
        // As a guard does, it never starts a task whose lease is over.
        if runtime.elapsed() < until + self.grace {
            let runs = &mut ledger.lock().runs;
            self.run = Some((runs.len(), runtime.elapsed()));
            runs.push(Run { sighting: self.sighting, time: sim.now()..Duration::MAX });
        }
        self.prolong(until)
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.allow(until + self.grace)
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.allow(until)
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        if let Some((_, began)) = self.run {
            let ran = self.worker.0.runtime.elapsed() - began;
            (self.length, self.end) = (self.length.min(ran), End::Cancelled);
        }
        Box::pin(ready(()))
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async move {
            let (runtime, done) = (&self.worker.0.runtime, self.run?.1 + self.length);
            runtime.sleep(done.min(self.until).saturating_sub(runtime.elapsed())).await;
            self.end_run();
            (done <= self.until).then(|| Finish { end: self.end, why: String::new(), cause: None })
        })
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(ready(Log::default()))
    }

    fn log_from(&mut self, from: u64, _bytes_max: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(ready(LogPart { from, bytes: Vec::new() }))
    }

    fn times(&self) -> Times {
        Times { run: self.run.map_or(Duration::ZERO, |_| self.length), ..Times::default() }
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        self.end_run();
        Box::pin(ready(()))
    }
}
