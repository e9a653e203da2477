//! What a runner does with the terms of an attempt: the confirmed start, and the grace.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::work::grace::{DEFAULT_GRACE_MAX, DEFAULT_GRACE_MIN, GrantedGrace};
use bessemer_model::work::{End, Event, Grant, HeldTask, Job, Offer, Program, Report, Terms};
use bessemer_model::{CodeName, Failure, Millis, PackageId, PoolName, RunnerId, TaskId};
use bessemer_runner::Leaving;
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;

const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Default)]
struct Plan {
    grace_secs: u64,
    /// The seconds in which joins and reports fail. The lease has expired afterwards.
    outage: std::ops::Range<u64>,
    /// The second in which the task is ready to start.
    prepared_at: u64,
    /// The cluster has given the task to another runner, but its list does not show that yet.
    refuses_start: bool,
    /// The first second in which the response to an applied report arrives.
    responds_at: u64,
    /// The attempt has a default grace, runs for this many seconds, and confirms no start.
    ordinary_secs: Option<u64>,
    /// It confirms its start nevertheless, as with `at_most_once`.
    confirms_start: bool,
    /// The machine blocks its tasks' connections when the lease ends.
    leases_egress: bool,
    fails: bool,
}

/// The cluster and the machine. The task takes 30 seconds, unless the plan says otherwise.
#[derive(Clone)]
struct Scene {
    runtime: SharedRuntime,
    plan: Plan,
    seen: Arc<Mutex<Vec<String>>>,
    /// Of the process: its start, and when its guard kills it.
    times: (Duration, Duration),
    grace: Duration,
    granted_until: Duration,
}

impl Scene {
    fn second(&self) -> u64 {
        self.runtime.elapsed().as_secs()
    }

    fn note(&self, what: &str) {
        self.seen.lock().unwrap().push(format!("{what} at {}", self.second()));
    }

    fn reach(&self) -> Result<(), Failure> {
        if self.plan.outage.contains(&self.second()) { Err(Failure::Unknown) } else { Ok(()) }
    }
}

impl Dispatcher for Scene {
    fn join(&self, _: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        let has_expired = !self.plan.outage.is_empty() && self.second() >= self.plan.outage.end;
        let grant =
            Grant { incarnation: 1 + u64::from(has_expired), lease: RUNNER_LEASE, egress: None };
        Box::pin(async { self.reach().map(|()| grant) })
    }

    fn held(&self, _: RunnerId) -> Box<dyn HeldStream> {
        Box::new(self.clone())
    }

    fn job(&self, task: TaskId, _: u32) -> BoxFuture<'_, Option<Job>> {
        let job = Job::new(task, CodeName::new("job"), Program::default(), Millis(u64::MAX));
        Box::pin(async { Some(job) })
    }

    fn package(&self, _: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async { Ok(None) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            self.reach()?;
            for report in &reports {
                assert_eq!(report.incarnation, 1, "an attempt keeps its incarnation");
                self.note(match report.event {
                    Event::Running(_) => "reported running",
                    Event::Ended(_) => "reported end",
                    _ => "reported lost",
                });
            }
            while self.second() < self.plan.responds_at {
                self.runtime.sleep(TICK).await;
            }
            Ok(vec![!self.plan.refuses_start; reports.len()])
        })
    }
}

impl HeldStream for Scene {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            self.runtime.sleep(TICK).await;
            while self.reach().is_err() {
                self.runtime.sleep(TICK).await;
            }
            let is_last = |event: &String| event.contains(" end") || event.contains(" lost");
            let is_held = !self.seen.lock().unwrap().iter().any(is_last);
            let terms = Terms {
                confirms_start: true,
                grace: Millis::from_secs(self.plan.grace_secs),
                ..Terms::default()
            };
            let (min, max, run_max) = (DEFAULT_GRACE_MIN, DEFAULT_GRACE_MAX, Millis(3_600_000));
            let granted = Some(GrantedGrace { min, max, run_max, started_at: None });
            let confirms_start = self.plan.confirms_start;
            let ordinary = Terms { granted, confirms_start, ..Terms::default() };
            let terms = self.plan.ordinary_secs.map_or(terms, |_| ordinary);
            let (task, cancelled, evicted) = (TaskId(1), false, false);
            let held = HeldTask {
                task,
                attempt: 1,
                incarnation: 1,
                cancelled,
                evicted,
                terms,
                slot: None,
            };
            Some(Vec::from_iter(is_held.then_some(held)))
        })
    }
}

impl Backend for Scene {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(async move { Found { boot, places: Vec::new() } })
    }

    fn prepare<'a>(
        &'a self,
        _: u32,
        job: Job,
        _: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async move {
            self.runtime.sleep(Duration::from_secs(self.plan.prepared_at)).await;
            let grace = Duration::from_millis(job.terms.grace.0);
            Ok(Box::new(Scene { grace, ..self.clone() }) as Box<dyn Place>)
        })
    }

    fn leases_egress(&self) -> bool {
        self.plan.leases_egress
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl Place for Scene {
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.note("started");
        self.times.0 = self.runtime.elapsed();
        self.prolong(until)
    }

    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.times.1 = until + self.grace;
        Box::pin(async {})
    }

    fn grant(&mut self, until: Duration) -> BoxFuture<'_, ()> {
        self.granted_until = until;
        Box::pin(async {})
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        unreachable!("nothing cancels it")
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            let done_at = self.times.0 + Duration::from_secs(self.plan.ordinary_secs.unwrap_or(30));
            let killed_at = self.times.1.max(self.granted_until);
            let end = if self.plan.fails { End::Error } else { End::Complete };
            self.runtime.sleep(done_at.min(killed_at).saturating_sub(self.runtime.elapsed())).await;
            self.note(if done_at < killed_at { "done" } else { "killed" });
            (done_at < killed_at).then(|| Finish { end, why: String::new(), cause: None })
        })
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(async { Log::default() })
    }

    fn log_from(&mut self, _: u64, _: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(async { LogPart::default() })
    }

    fn times(&self) -> Times {
        Times::default()
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

async fn run(plan: Plan) -> String {
    let (runtime, (seen, times, grace, granted_until)) =
        (TestRuntime::shared(), Default::default());
    let scene =
        Arc::new(Scene { runtime: runtime.clone(), plan, seen, times, grace, granted_until });
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 1, pools, capabilities: None };
    let time = runtime.sleep(Duration::from_secs(1_500));
    let stop = async move {
        time.await;
        Leaving::HandOver
    };
    bessemer_runner::run(offer, runtime, scene.clone(), scene.clone(), Arc::default(), stop).await;
    scene.seen.lock().unwrap().join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_task_starts_only_after_the_cluster_has_accepted_that() {
    let seen = run(Plan::default()).await;
    assert_eq!(seen, "reported running at 0, started at 0, done at 30, reported end at 30");
    let seen = run(Plan { refuses_start: true, ..Plan::default() }).await;
    assert_eq!(seen, "reported running at 0, reported lost at 0");
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_for_the_end_of_an_outage() {
    let seen = run(Plan { grace_secs: 60, outage: 1..20, prepared_at: 5, ..Plan::default() }).await;
    assert_eq!(seen, "reported running at 20, started at 20, done at 50, reported end at 50");
}

#[tokio::test(start_paused = true)]
async fn a_join_that_overtakes_the_confirmation_of_a_start_does_not_lose_the_task() {
    let plan = Plan { ordinary_secs: Some(30), confirms_start: true, ..Plan::default() };
    let late = Plan { outage: 1..20, responds_at: 25, ..plan.clone() };
    let seen = run(late.clone()).await;
    assert_eq!(seen, "reported running at 0, started at 25, done at 55, reported end at 55");
    // The start was refused, or its grace was over before the join.
    let expired = Plan { outage: 1..80, responds_at: 85, ..plan };
    for plan in [Plan { refuses_start: true, ..late }, expired] {
        let seen = run(plan).await;
        assert!(seen.starts_with("reported running at 0, reported lost"), "{seen}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_outlasts_a_disconnection_within_its_grace() {
    for (outage, reported_at) in [(1..20, 30), (1..50, 50)] {
        let seen = run(Plan { grace_secs: 60, outage, ..Plan::default() }).await;
        assert!(seen.ends_with(&format!("done at 30, reported end at {reported_at}")), "{seen}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_is_killed_when_its_grace_ends() {
    let seen = run(Plan { grace_secs: 5, outage: 1..50, ..Plan::default() }).await;
    assert!(seen.ends_with("killed at 15, reported lost at 50"), "{seen}");
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_the_runner_has_dropped_is_given_back_if_the_cluster_has_kept_it() {
    let seen = run(Plan { grace_secs: 5, outage: 1..20, prepared_at: 40, ..Plan::default() }).await;
    assert_eq!(seen, "reported lost at 40");
}

#[tokio::test(start_paused = true)]
async fn a_default_grace_is_the_run_time_at_the_last_renewal_from_one_to_ten_minutes() {
    // The last renewal is in the second before the outage, and its lease lasts 10 s.
    for (lost_at, killed_at) in [(6, 5 + 10 + 60), (121, 120 + 10 + 119), (701, 700 + 10 + 600)] {
        let plan = Plan { ordinary_secs: Some(2_000), outage: lost_at..1_400, ..Plan::default() };
        let expected = format!("killed at {killed_at}, reported lost at 1400");
        assert_eq!(run(plan).await, format!("started at 0, reported running at 0, {expected}"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_task_has_a_grace_only_after_its_start_is_recorded() {
    let plan = Plan { ordinary_secs: Some(30), outage: 2..40, ..Plan::default() };
    let seen = run(plan.clone()).await;
    assert!(seen.ends_with("done at 30, reported end at 40"), "{seen}");
    let seen = run(Plan { prepared_at: 3, ..plan }).await;
    assert!(seen.starts_with("started at 3, killed at 11,"), "{seen}");
}

#[tokio::test(start_paused = true)]
async fn a_task_that_fails_after_its_egress_lease_has_ended_is_lost() {
    for (leases_egress, outage, last) in
        [(true, 2..20, "lost"), (true, 0..0, "end"), (false, 2..20, "end")]
    {
        let plan = Plan { ordinary_secs: Some(30), fails: true, ..Plan::default() };
        let seen = run(Plan { leases_egress, outage, ..plan }).await;
        assert!(seen.ends_with(&format!("done at 30, reported {last} at 30")), "{seen}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_task_does_not_start_unrecorded_when_its_lease_is_about_to_end() {
    let plan = Plan { ordinary_secs: Some(30), outage: 2..40, prepared_at: 8, ..Plan::default() };
    let seen = run(plan).await;
    assert!(seen.starts_with("reported running at 40") && !seen.contains("killed"), "{seen}");
}
