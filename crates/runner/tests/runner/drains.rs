//! A drain, against a cluster that assigns a task just before the runner withdraws its slots.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::work::{Event, Grant, HeldTask, Job, Offer, Program, Report};
use bessemer_model::{CodeName, Failure, Millis, PackageId, PoolName, RunnerId, TaskId};
use bessemer_runner::{Activity, Leaving};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;

use crate::leases::workers_that_last;

const SECOND: Duration = Duration::from_secs(1);

struct Cluster {
    runtime: SharedRuntime,
    /// Joins without slots fail before this time.
    reachable_at: Duration,
    held: Mutex<Vec<HeldTask>>,
    events: Mutex<Vec<Event>>,
}

impl Dispatcher for Cluster {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async move {
            assert_eq!(offer.slots == 0, offer.capabilities.unwrap().stopping);
            if offer.slots == 0 {
                if self.runtime.elapsed() < self.reachable_at {
                    return Err(Failure::Unknown);
                }
                let (task, cancelled, evicted) = (TaskId(1), false, false);
                let task = HeldTask {
                    task,
                    attempt: 1,
                    incarnation: 1,
                    cancelled,
                    evicted,
                    terms: Default::default(),
                    slot: None,
                };
                *self.held.lock().unwrap() = vec![task];
            }
            Ok(Grant { incarnation: 1, lease: RUNNER_LEASE, egress: None })
        })
    }

    fn held(&self, _: RunnerId) -> Box<dyn HeldStream> {
        Box::new(Stale(self.runtime.clone(), self.held.lock().unwrap().clone()))
    }

    fn job(&self, task: TaskId, _: u32) -> BoxFuture<'_, Option<Job>> {
        let job = Job::new(task, CodeName::new("a"), Program::default(), Millis(60_000));
        Box::pin(async { Some(job) })
    }

    fn package(&self, _: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async { Ok(None) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        self.events.lock().unwrap().extend(reports.iter().map(|report| report.event.clone()));
        Box::pin(async move { Ok(vec![true; reports.len()]) })
    }
}

/// The lists of a node that lags from the moment at which they were requested.
struct Stale(SharedRuntime, Vec<HeldTask>);

impl HeldStream for Stale {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            self.0.sleep(SECOND / 10).await;
            Some(self.1.clone())
        })
    }
}

/// Drains an idle runner, and interrupts the task that it gets if `interrupts`. Returns the events
/// until it was drained, and those of the next minute.
async fn drain(outage: Duration, interrupts: bool) -> (Vec<Event>, Vec<Event>) {
    let (runtime, activity) = (TestRuntime::shared(), Arc::new(Activity::default()));
    let (held, events) = Default::default();
    let reachable_at = runtime.elapsed() + outage;
    let cluster = Arc::new(Cluster { runtime: runtime.clone(), reachable_at, held, events });
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 1, pools, capabilities: None };
    let take_events = || std::mem::take(&mut *cluster.events.lock().unwrap());
    let mut before = Vec::new();
    let stop = async {
        runtime.sleep(SECOND).await;
        assert!(activity.idle_since().is_some());
        activity.drain();
        while !activity.is_drained() {
            assert!(runtime.elapsed() < reachable_at + 60 * SECOND, "the drain does not end");
            runtime.sleep(SECOND / 100).await;
            if interrupts && activity.is_withdrawn() && activity.is_running() {
                activity.interrupt();
            }
        }
        assert!(!activity.is_running());
        before = take_events();
        runtime.sleep(60 * SECOND).await;
        Leaving::HandOver
    };
    // Longer than the lease.
    let backend = workers_that_last(&runtime, 30 * SECOND);
    bessemer_runner::run(offer, runtime.clone(), backend, cluster.clone(), activity.clone(), stop)
        .await;
    (before, take_events())
}

#[tokio::test(start_paused = true)]
async fn a_task_that_was_just_assigned_runs_to_its_end() {
    let (before, after) = drain(Duration::ZERO, false).await;
    assert!(matches!(before[..], [Event::Running(_), Event::Ended(_)]), "{before:?}");
    assert_eq!(after, []);
}

#[tokio::test(start_paused = true)]
async fn an_outage_does_not_hold_an_idle_runner_and_it_starts_nothing_afterwards() {
    assert_eq!(drain(20 * SECOND, false).await, (vec![], vec![Event::Lost]));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_task_is_given_back_instead_of_cancelled() {
    let (before, after) = drain(Duration::ZERO, true).await;
    assert!(matches!(before[..], [Event::Running(_), Event::Lost]), "{before:?}");
    assert_eq!(after, []);
}
