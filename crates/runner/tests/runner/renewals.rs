//! When a runner renews its lease.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report};
use bessemer_model::{Failure, PackageId, PoolName, RunnerId, TaskId};
use bessemer_runner::Leaving;
use bessemer_runner::backend::{Backend, Found, NoPlace, Package, Place};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use bessemer_seam::runtime::SharedRuntime;

const SECOND: Duration = Duration::from_secs(1);

/// Records joins. With `short_tasks`, the runner gets a task of 300 ms every 600 ms.
#[derive(Clone)]
struct Cluster {
    runtime: SharedRuntime,
    short_tasks: bool,
    is_reachable: bool,
    joins: Arc<Mutex<Vec<Duration>>>,
    lists: u64,
}

impl Dispatcher for Cluster {
    fn join(&self, _: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        self.joins.lock().unwrap().push(self.runtime.elapsed());
        let grant = Grant { incarnation: 1, lease: RUNNER_LEASE, egress: None };
        Box::pin(async move { self.is_reachable.then_some(grant).ok_or(Failure::Unknown) })
    }

    fn held(&self, _: RunnerId) -> Box<dyn HeldStream> {
        Box::new(self.clone())
    }

    fn job(&self, _: TaskId, _: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(async { None })
    }

    fn package(&self, _: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async { Ok(None) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move { Ok(vec![true; reports.len()]) })
    }
}

impl HeldStream for Cluster {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            self.runtime.sleep(Duration::from_millis(300)).await;
            self.lists += 1;
            let task = TaskId(self.lists);
            let held = HeldTask {
                task,
                attempt: 1,
                incarnation: 1,
                cancelled: false,
                evicted: false,
                terms: Default::default(),
                slot: None,
            };
            Some(Vec::from_iter((self.short_tasks && self.lists.is_multiple_of(2)).then_some(held)))
        })
    }
}

/// Runs nothing: the cluster has no job for any task.
struct Machine;

impl Backend for Machine {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(async move { Found { boot, places: Vec::new() } })
    }

    fn prepare<'a>(
        &'a self,
        _: u32,
        _: Job,
        _: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        unreachable!("there is no job")
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn clear(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The longest time between two joins in a minute.
async fn longest_gap(short_tasks: bool, is_reachable: bool) -> Duration {
    let runtime = TestRuntime::shared();
    let cluster = Cluster {
        runtime: runtime.clone(),
        short_tasks,
        is_reachable,
        joins: Arc::default(),
        lists: 0,
    };
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 1, pools, capabilities: None };
    let minute = runtime.sleep(60 * SECOND);
    let stop = async move {
        minute.await;
        Leaving::HandOver
    };
    bessemer_runner::run(
        offer,
        runtime,
        Arc::new(Machine),
        Arc::new(cluster.clone()),
        Arc::default(),
        stop,
    )
    .await;
    let joins = cluster.joins.lock().unwrap();
    joins.windows(2).map(|two| two[1] - two[0]).max().expect("it joins and leaves")
}

#[tokio::test(start_paused = true)]
async fn short_tasks_do_not_postpone_the_renewal() {
    let gap = longest_gap(true, true).await;
    assert!(gap < 2 * SECOND, "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_runner_renews_less_often_unless_a_renewal_failed() {
    assert_eq!(longest_gap(false, true).await.as_secs(), 5);
    assert_eq!(longest_gap(false, false).await.as_secs(), 1);
}
