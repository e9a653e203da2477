//! The runner against a dispatcher that cannot always be reached: what it runs ends with its lease, and
//! somebody hears of it. A runner that begins anew, with what it finds. What workers write is told while
//! they run, and in the end whole.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::{
    LOG_BYTES_MAX, LOG_BYTES_PER_SECOND, LOG_PART_BYTES_MAX, RUNNER_LEASE,
};
use bessemer_model::work::{
    AttemptUsage, End, Event, Grant, HeldTask, Job, Offer, Program, Report, Took,
};
use bessemer_model::{CodeName, Failure, Millis, NotDone, PackageId, PoolName, RunnerId, TaskId};
use bessemer_runner::Leaving;
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;

const SECOND: Duration = Duration::from_secs(1);
/// Nothing has to be fetched or made.
const RUNNING: Event = Event::Running(Took {
    code: Millis::ZERO,
    create: Millis::ZERO,
    release: Millis::ZERO,
    run: Millis::ZERO,
    is_cold_start: false,
    clock: None,
    usage: AttemptUsage { exit_code: None, peak_memory_kib: None, cpu_ms: None },
});

/// One task, for a runner that is never lost.
#[derive(Clone)]
struct Desk {
    runtime: SharedRuntime,
    /// Nobody hears the runner between the two.
    deaf: (Duration, Duration),
    told: Arc<Mutex<Vec<(u32, Event)>>>,
    /// When each of these was told.
    told_at: Arc<Mutex<Vec<Duration>>>,
    /// Number of the attempt that the runner has.
    attempt: Arc<Mutex<u32>>,
    /// When its user does not want it any more.
    cancelled_at: Duration,
    /// When attempt 1 is evicted, for two seconds.
    evicted_at: Duration,
    at_most_once: bool,
}

impl Desk {
    fn reached(&self) -> Result<(), Failure> {
        let now = self.runtime.elapsed();
        let deaf = self.deaf.0 <= now && now < self.deaf.1;
        if deaf { Err(Failure::NotDone(NotDone::NoLeader)) } else { Ok(()) }
    }
}

impl Dispatcher for Desk {
    fn join(&self, _offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async {
            self.reached().map(|()| Grant { incarnation: 1, lease: RUNNER_LEASE, egress: None })
        })
    }

    fn held(&self, _runner: RunnerId) -> Box<dyn HeldStream> {
        Box::new(List { desk: self.clone(), told_at: Duration::ZERO, told: 0 })
    }

    fn job(&self, task: TaskId, _attempt: u32) -> BoxFuture<'_, Option<Job>> {
        let job =
            Job::new(task, CodeName::new("long"), Program::default(), Millis::from_secs(3_600));
        let job = Job { at_most_once: self.at_most_once, ..job };
        Box::pin(async move { Some(job) })
    }

    fn package(&self, _package: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async { Ok(None) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            self.reached()?;
            let accepted = reports.iter().map(|_| true).collect();
            for report in reports {
                if report.event == Event::Lost {
                    // It is placed at once, and here again.
                    *self.attempt.lock().unwrap() += 1;
                }
                self.told.lock().unwrap().push((report.attempt, report.event));
                self.told_at.lock().unwrap().push(self.runtime.elapsed());
            }
            Ok(accepted)
        })
    }
}

/// What the runner has, told when it changes, and once a second.
struct List {
    desk: Desk,
    told_at: Duration,
    told: u32,
}

impl HeldStream for List {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            let Desk { runtime, attempt, .. } = &self.desk;
            while *attempt.lock().unwrap() == self.told && runtime.elapsed() < self.told_at + SECOND
            {
                runtime.sleep(SECOND / 100).await;
            }
            let attempt = *attempt.lock().unwrap();
            (self.told_at, self.told) = (runtime.elapsed(), attempt);
            let cancelled = self.told_at >= self.desk.cancelled_at;
            let since = self.told_at.checked_sub(self.desk.evicted_at);
            let evicted = attempt == 1 && since.is_some_and(|since| since < 2 * SECOND);
            Some(vec![HeldTask {
                task: TaskId(1),
                attempt,
                incarnation: 1,
                cancelled,
                evicted,
                terms: Default::default(),
                slot: None,
            }])
        })
    }
}

/// What workers do.
#[derive(Clone, Copy)]
struct Habit {
    at_most_once: bool,
    lasts: Duration,
    /// They write so much a second, from then on.
    bytes: u64,
    silent: Duration,
    /// How long it takes until there is a place for one.
    prepared: Duration,
    /// After how long they are cancelled.
    cancelled: Duration,
    /// After how long the first attempt is evicted.
    evicted: Duration,
    /// How long they take to stop.
    grace: Duration,
    /// They end with an error, and whether the machine blocks their connections then.
    fails: Option<bool>,
    /// How long it takes to remove their containers in the end, if they have any.
    cleared: Option<Duration>,
}

/// They last until they are ended.
const ENDLESS: Habit = Habit {
    at_most_once: false,
    lasts: Duration::MAX,
    bytes: 0,
    silent: Duration::ZERO,
    prepared: Duration::ZERO,
    cancelled: Duration::MAX,
    evicted: Duration::MAX,
    grace: Duration::ZERO,
    fails: None,
    cleared: None,
};

struct Workers {
    runtime: SharedRuntime,
    habit: Habit,
    /// Tasks of which attempt 1 was begun by an earlier start.
    found: Vec<TaskId>,
    done: Done,
}

pub fn workers_that_last(runtime: &SharedRuntime, lasts: Duration) -> Arc<dyn Backend> {
    let (runtime, habit) = (runtime.clone(), Habit { lasts, ..ENDLESS });
    Arc::new(Workers { runtime, habit, found: Vec::new(), done: Done::default() })
}

/// What was done with workers, in order.
type Done = Arc<Mutex<Vec<String>>>;

struct Worker {
    runtime: SharedRuntime,
    habit: Habit,
    until: Duration,
    /// When it will have stopped, as it was asked to.
    stopped: Duration,
    began: Duration,
    name: String,
    done: Done,
}

impl Workers {
    fn worker(&self, task: TaskId, attempt: u32, until: Duration) -> Box<dyn Place> {
        let (runtime, done) = (self.runtime.clone(), self.done.clone());
        let (began, name) = (runtime.elapsed(), format!("{}-{attempt}", task.0));
        Box::new(Worker {
            runtime,
            habit: self.habit,
            until,
            stopped: Duration::MAX,
            began,
            name,
            done,
        })
    }
}

impl Worker {
    fn ran(&self) -> Duration {
        (self.runtime.elapsed() - self.began).min(self.habit.lasts)
    }

    fn written(&self) -> u64 {
        let writes = self.ran().saturating_sub(self.habit.silent);
        self.habit.bytes * writes.as_millis() as u64 / 1000
    }

    fn note(&self, what: &str) {
        self.done.lock().unwrap().push(format!("{what} {}", self.name));
    }
}

impl Backend for Workers {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        let until = self.runtime.elapsed() + 5 * SECOND;
        let place = |task: &TaskId| (*task, 1, self.worker(*task, 1, until));
        let places = self.found.iter().map(place).collect();
        Box::pin(async move { Found { boot, places } })
    }

    fn prepare<'a>(
        &'a self,
        attempt: u32,
        job: Job,
        _package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async move {
            if !self.habit.prepared.is_zero() {
                self.runtime.sleep(self.habit.prepared).await;
            }
            Ok(self.worker(job.task, attempt, Duration::ZERO))
        })
    }

    fn blocks(&self, _project: u64) -> bool {
        self.habit.fails == Some(true)
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn clear(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(takes) = self.habit.cleared {
                self.runtime.sleep(takes).await;
                self.done.lock().unwrap().push("clear".to_owned());
            }
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl Place for Worker {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.note("start");
        self.prolong(until)
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.until = until;
        Box::pin(async {})
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.note("stop");
        self.stopped = self.runtime.elapsed() + self.habit.grace;
        Box::pin(async {})
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            let over = self.began.saturating_add(self.habit.lasts);
            let until = self.until.min(over).min(self.stopped);
            self.runtime.sleep(until.saturating_sub(self.runtime.elapsed())).await;
            if until == over {
                let end = if self.habit.fails.is_some() { End::Error } else { End::Complete };
                return Some(Finish { end, why: String::new(), cause: None });
            }
            (until == self.stopped).then(|| Finish {
                end: End::Cancelled,
                why: String::new(),
                cause: None,
            })
        })
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        let bytes = self.written();
        let tail = vec![b'x'; bytes.min(LOG_BYTES_MAX as u64) as usize];
        Box::pin(async move { Log { tail, bytes } })
    }

    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart> {
        let written = self.written();
        let from = from.max(written.saturating_sub(LOG_BYTES_MAX as u64));
        let bytes = vec![b'x'; bytes_max.min((written - from) as usize)];
        Box::pin(async move { LogPart { from, bytes } })
    }

    fn times(&self) -> Times {
        Times::default()
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        self.note("remove");
        Box::pin(async {})
    }
}

/// What is told in a minute, when, and what is done with workers.
struct Minute {
    told: Vec<(Duration, u32, Event)>,
    done: Vec<String>,
}

impl Minute {
    fn events(self) -> Vec<(u32, Event)> {
        self.told.into_iter().map(|(_, attempt, event)| (attempt, event)).collect()
    }
}

/// A minute in which nobody hears the runner for `length`.
async fn minute(length: Duration, habit: Habit, found: Vec<TaskId>, leaving: Leaving) -> Minute {
    let runtime = TestRuntime::shared();
    let from = runtime.elapsed() + 5 * SECOND;
    let desk = Desk {
        runtime: runtime.clone(),
        deaf: (from, from + length),
        told: Arc::default(),
        told_at: Arc::default(),
        attempt: Arc::new(Mutex::new(1)),
        cancelled_at: runtime.elapsed().saturating_add(habit.cancelled),
        evicted_at: runtime.elapsed().saturating_add(habit.evicted),
        at_most_once: habit.at_most_once,
    };
    let offer = Offer {
        capabilities: None,
        runner: RunnerId::new("a"),
        boot: 1,
        slots: 1,
        pools: vec![PoolName::new("default")],
    };
    let done = Done::default();
    let backend = Arc::new(Workers { runtime: runtime.clone(), habit, found, done: done.clone() });
    let minute = runtime.sleep(60 * SECOND);
    let stop = async move {
        minute.await;
        leaving
    };
    bessemer_runner::run(
        offer,
        runtime.clone(),
        backend,
        Arc::new(desk.clone()),
        Arc::default(),
        stop,
    )
    .await;
    // What was told to end does so.
    runtime.sleep(SECOND).await;
    let (told, told_at) = (desk.told.lock().unwrap(), desk.told_at.lock().unwrap());
    let told = told_at.iter().zip(told.iter());
    let told = told.map(|(at, (attempt, event))| (*at, *attempt, event.clone())).collect();
    let done = done.lock().unwrap().clone();
    Minute { told, done }
}

async fn told(length: Duration) -> Vec<(u32, Event)> {
    minute(length, ENDLESS, Vec::new(), Leaving::HandOver).await.events()
}

/// What is told of such workers.
async fn hear(habit: Habit) -> Vec<(Duration, u32, Event)> {
    minute(Duration::ZERO, habit, Vec::new(), Leaving::HandOver).await.told
}

/// When each part of the log was told, with its place and length.
fn parts(told: &[(Duration, u32, Event)]) -> Vec<(Duration, u64, usize)> {
    let part = |(at, _, event): &(Duration, u32, Event)| match event {
        Event::Logged { from, bytes } => Some((*at, *from, bytes.len())),
        _ => None,
    };
    told.iter().filter_map(part).collect()
}

#[tokio::test(start_paused = true)]
async fn a_short_silence_ends_nothing() {
    let lease = Duration::from_millis(RUNNER_LEASE.0);
    assert_eq!(told(lease - 3 * SECOND).await, [(1, RUNNING)]);
}

/// Seed 3 of plans with tasks: the worker was ended, the runner was heard again before anybody took it for
/// lost, and the task stayed with it for ever.
#[tokio::test(start_paused = true)]
async fn seed_3_a_task_whose_lease_ended_is_given_back() {
    let lease = Duration::from_millis(RUNNER_LEASE.0);
    let told = told(lease + SECOND).await;
    assert_eq!(told, [(1, RUNNING), (1, Event::Lost), (2, RUNNING)]);
}

#[tokio::test(start_paused = true)]
async fn a_log_is_told_soon_then_once_a_second_and_the_rest_with_the_end() {
    let habit = Habit { lasts: 8 * SECOND, bytes: 100, silent: 5 * SECOND, ..ENDLESS };
    let told = hear(habit).await;
    let parts = parts(&told);
    let (first_at, from, _) = parts[0];
    assert!(first_at - told[0].0 <= 5 * SECOND + SECOND / 4, "{first_at:?}");
    assert_eq!(from, 0);
    for pair in parts.windows(2) {
        assert_eq!(pair[1].1, pair[0].1 + pair[0].2 as u64, "each byte once");
    }
    let all: usize = parts.iter().map(|(_, _, bytes)| bytes).sum();
    assert_eq!((all, parts.len()), (300, 4));
    let [.., (log_at, ..), (end_at, _, Event::Ended(_))] = &told[..] else { panic!("{told:?}") };
    assert_eq!(log_at, end_at, "they go together");
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_told_slowly_and_its_end_is_whole() {
    let (seconds, bytes) = (20, 5_000_000);
    let habit = Habit { lasts: seconds * SECOND, bytes, ..ENDLESS };
    let told = hear(habit).await;
    let (parts, end) = (parts(&told), bytes * u64::from(seconds));
    // The end is there in four parts, or five if one was told before.
    let whole = end - LOG_BYTES_MAX as u64;
    let (early, last): (Vec<_>, Vec<_>) = parts.iter().partition(|(_, from, _)| *from < whole);
    let early: usize = early.iter().map(|(_, _, bytes)| bytes).sum();
    assert!(early <= LOG_PART_BYTES_MAX + LOG_BYTES_PER_SECOND * seconds as usize, "{early}");
    assert_eq!(last[0].1, whole);
    assert_eq!(last.iter().map(|(_, _, bytes)| bytes).sum::<usize>(), LOG_BYTES_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_is_found_goes_on_and_is_not_started_again() {
    let minute = minute(Duration::ZERO, ENDLESS, vec![TaskId(1)], Leaving::HandOver).await;
    assert_eq!(minute.done, ["remove 1-1"]);
    assert_eq!(minute.events(), [(1, RUNNING)]);
}

#[tokio::test(start_paused = true)]
async fn what_is_not_found_is_given_back_and_what_is_not_had_removed() {
    let minute = minute(Duration::ZERO, ENDLESS, vec![TaskId(7)], Leaving::HandOver).await;
    assert_eq!(minute.done, ["remove 7-1", "start 1-2", "remove 1-2"]);
    assert_eq!(minute.events(), [(1, Event::Lost), (2, RUNNING)]);
}

#[tokio::test(start_paused = true)]
async fn an_at_most_once_attempt_that_is_not_found_counts_as_started() {
    let habit = Habit { at_most_once: true, ..ENDLESS };
    let minute = minute(Duration::ZERO, habit, vec![TaskId(7)], Leaving::HandOver).await;
    assert_eq!(minute.events()[..2], [(1, RUNNING), (1, Event::Lost)]);
}

#[tokio::test(start_paused = true)]
async fn a_runner_that_keeps_its_workers_ends_none() {
    let minute = minute(Duration::ZERO, ENDLESS, Vec::new(), Leaving::Keep).await;
    assert_eq!(minute.done, ["start 1-1"]);
}

#[tokio::test(start_paused = true)]
async fn what_is_cancelled_while_it_is_prepared_ends_at_once_and_never_begins() {
    let habit = Habit { prepared: 40 * SECOND, cancelled: 9 * SECOND, ..ENDLESS };
    let minute = minute(Duration::ZERO, habit, Vec::new(), Leaving::HandOver).await;
    let [(_, 1, Event::Ended(ran))] = &minute.told[..] else { panic!("{:?}", minute.told) };
    assert_eq!(ran.end, End::Cancelled);
    assert!(ran.took.create <= Millis::from_secs(11), "{:?}", ran.took);
    assert_eq!(minute.done, ["remove 1-1"]);
}

/// The eviction is withdrawn while the worker stops, which must not turn it into a cancellation.
#[tokio::test(start_paused = true)]
async fn an_evicted_attempt_is_stopped_before_it_is_given_back() {
    let habit = Habit { evicted: 9 * SECOND, grace: 5 * SECOND, ..ENDLESS };
    let minute = minute(Duration::ZERO, habit, Vec::new(), Leaving::Keep).await;
    assert_eq!(minute.done, ["start 1-1", "stop 1-1", "remove 1-1", "start 1-2"]);
    assert!(minute.told[1].0 - minute.told[0].0 >= 13 * SECOND, "{:?}", minute.told);
    assert_eq!(minute.events(), [(1, RUNNING), (1, Event::Lost), (2, RUNNING)]);
}

#[tokio::test(start_paused = true)]
async fn an_evicted_attempt_that_completes_meanwhile_keeps_its_result() {
    let habit = Habit { lasts: 12 * SECOND, evicted: 9 * SECOND, grace: 5 * SECOND, ..ENDLESS };
    let minute = minute(Duration::ZERO, habit, Vec::new(), Leaving::Keep).await;
    assert_eq!(minute.done, ["start 1-1", "stop 1-1", "remove 1-1"]);
    let [_, (_, 1, Event::Ended(ran))] = &minute.told[..] else { panic!("{:?}", minute.told) };
    assert_eq!(ran.end, End::Complete);
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_is_evicted_while_it_is_prepared_is_given_back_and_never_starts() {
    let habit = Habit { prepared: 20 * SECOND, evicted: 9 * SECOND, ..ENDLESS };
    let minute = minute(Duration::ZERO, habit, Vec::new(), Leaving::Keep).await;
    assert_eq!(minute.done, ["remove 1-1", "start 1-2"]);
    let events = minute.events();
    assert!(matches!(events[..], [(1, Event::Lost), (2, Event::Running(_))]), "{events:?}");
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_fails_while_its_connections_are_blocked_is_given_back() {
    for is_blocked in [false, true] {
        let habit = Habit { lasts: 20 * SECOND, fails: Some(is_blocked), ..ENDLESS };
        let events = minute(Duration::ZERO, habit, Vec::new(), Leaving::Keep).await.events();
        assert_eq!(events[1].1 == Event::Lost, is_blocked, "{events:?}");
    }
}

/// Seed 2101 on real machines: a runner that was stopped had three seconds for all, and its containers stayed.
#[tokio::test(start_paused = true)]
async fn seed_2101_a_runner_that_leaves_waits_for_a_slow_engine() {
    let clears = async |seconds: u32, leaving| {
        let habit = Habit { cleared: Some(seconds * SECOND), ..ENDLESS };
        minute(Duration::ZERO, habit, Vec::new(), leaving).await.done.contains(&"clear".to_owned())
    };
    assert!(clears(20, Leaving::HandOver).await);
    assert!(!clears(600, Leaving::HandOver).await, "not for one that hangs");
    assert!(!clears(1, Leaving::Keep).await, "what it keeps needs its containers");
}
