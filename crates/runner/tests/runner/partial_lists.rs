//! Lists that have only what changed, and lists that overtake the response to a join.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::work::{Event, Grant, HeldTask, Job, Offer, Program, Report};
use bessemer_model::{CodeName, Failure, Millis, PackageId, PoolName, RunnerId, TaskId};
use bessemer_runner::Leaving;
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use tokio::time::sleep;

use crate::leases::workers_that_last;

const SECOND: Duration = Duration::from_secs(1);

/// Records the tasks that end. A join takes until after the second list.
#[derive(Default)]
struct Cluster(Mutex<Vec<u64>>);

impl Dispatcher for Cluster {
    fn join(&self, _: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(async {
            sleep(SECOND / 4).await;
            Ok(Grant { incarnation: 1, lease: RUNNER_LEASE, egress: None })
        })
    }

    fn held(&self, _: RunnerId) -> Box<dyn HeldStream> {
        Box::new(Lists(0))
    }

    fn job(&self, task: TaskId, _: u32) -> BoxFuture<'_, Option<Job>> {
        let job = Job::new(task, CodeName::new("a"), Program::default(), Millis(60_000));
        Box::pin(async { Some(job) })
    }

    fn package(&self, _: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async { Ok(None) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        let ended = reports.iter().filter(|report| matches!(report.event, Event::Ended(_)));
        self.0.lock().unwrap().extend(ended.map(|report| report.task.0));
        Box::pin(async move { Ok(vec![true; reports.len()]) })
    }
}

/// One task per list. Counts the lists.
struct Lists(usize);

impl HeldStream for Lists {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async {
            let Some(id) = [1, 2, 3, 4, 3].get(self.0) else { return pending().await };
            sleep(SECOND / 10).await;
            self.0 += 1;
            let (task, cancelled, evicted) = (TaskId(*id), false, false);
            Some(vec![HeldTask {
                task,
                attempt: 1,
                incarnation: 1,
                cancelled,
                evicted,
                terms: Default::default(),
                slot: None,
            }])
        })
    }

    fn is_partial(&self) -> bool {
        self.0 > 1
    }
}

#[tokio::test(start_paused = true)]
async fn every_listed_task_runs_once_to_its_end() {
    let (runtime, cluster) = (TestRuntime::shared(), Arc::new(Cluster::default()));
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 4, pools, capabilities: None };
    let stop = async {
        sleep(9 * SECOND).await;
        Leaving::HandOver
    };
    let backend = workers_that_last(&runtime, 2 * SECOND);
    bessemer_runner::run(offer, runtime, backend, cluster.clone(), Arc::default(), stop).await;
    let mut ended = cluster.0.lock().unwrap();
    ended.sort_unstable();
    assert_eq!(*ended, [1, 2, 3, 4]);
}
