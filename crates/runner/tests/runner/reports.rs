//! Which reports share a command: those of several attempts, and a short task's start and end.

use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_harness::TestRuntime;
use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::work::{End, Event, Grant, HeldTask, Job, Offer, Program, Report};
use bessemer_model::{CodeName, Failure, Millis, PackageId, PoolName, Rejection, RunnerId, TaskId};
use bessemer_runner::Leaving;
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream};
use tokio::time::sleep;

/// The cluster, the machine and each worker. All tasks are assigned together.
#[derive(Clone, Default)]
struct Scene {
    tasks: u64,
    run_ms: u64,
    /// Each task runs so much longer than the one before.
    stagger_ms: u64,
    payload_bytes: usize,
    needs_prompt_start: bool,
    /// The response to any command with a report of task 2.
    refusal: Option<Result<Vec<bool>, Failure>>,
    applied: Arc<Mutex<Vec<Vec<Report>>>>,
}

impl Dispatcher for Scene {
    fn join(&self, _: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        Box::pin(ready(Ok(Grant { incarnation: 1, lease: RUNNER_LEASE, egress: None })))
    }

    fn held(&self, _: RunnerId) -> Box<dyn HeldStream> {
        Box::new(self.clone())
    }

    fn job(&self, task: TaskId, _: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(ready(Some(Job {
            payload: vec![0; self.payload_bytes],
            may_defer_start: !self.needs_prompt_start,
            ..Job::new(task, CodeName::new("code"), Program::default(), Millis(9_000))
        })))
    }

    fn package(&self, _: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(ready(Ok(None)))
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            sleep(Duration::from_millis(10)).await;
            let is_refused = reports.iter().any(|report| report.task == TaskId(2));
            self.refusal.clone().filter(|_| is_refused).unwrap_or_else(|| {
                self.applied.lock().unwrap().push(reports.clone());
                Ok(vec![true; reports.len()])
            })
        })
    }
}

impl HeldStream for Scene {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        let held = |task| HeldTask {
            task,
            attempt: 1,
            incarnation: 1,
            cancelled: false,
            evicted: false,
            terms: Default::default(),
            slot: None,
        };
        Box::pin(async move {
            match std::mem::take(&mut self.tasks) {
                0 => pending().await,
                count => Some((1..=count).map(TaskId).map(held).collect()),
            }
        })
    }
}

impl Backend for Scene {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(ready(Found { boot, places: Vec::new() }))
    }

    fn prepare<'a>(
        &'a self,
        _: u32,
        job: Job,
        _: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        let run_ms = self.run_ms + job.task.0 * self.stagger_ms;
        Box::pin(ready(Ok(Box::new(Scene { run_ms, ..self.clone() }) as Box<dyn Place>)))
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

impl Place for Scene {
    fn start(&mut self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn prolong(&mut self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            sleep(Duration::from_millis(self.run_ms)).await;
            Some(Finish { end: End::Complete, why: String::new(), cause: None })
        })
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(ready(Log::default()))
    }

    fn log_from(&mut self, _: u64, _: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(ready(LogPart::default()))
    }

    fn times(&self) -> Times {
        Times::default()
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }
}

/// The applied commands. A start shows for how many milliseconds it was deferred.
async fn commands(scene: Scene) -> Vec<String> {
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner, boot: 1, slots: 500, pools, capabilities: None };
    let stop = async {
        sleep(Duration::from_secs(1)).await;
        Leaving::HandOver
    };
    let scene = Arc::new(scene);
    bessemer_runner::run(
        offer,
        TestRuntime::shared(),
        scene.clone(),
        scene.clone(),
        Arc::default(),
        stop,
    )
    .await;
    let word = |report: &Report| match &report.event {
        Event::Running(took) => format!("start-{}", took.run.0),
        Event::Ended(_) => "end".to_owned(),
        other => panic!("{other:?}"),
    };
    let applied = scene.applied.lock().unwrap();
    applied.iter().map(|command| Vec::from_iter(command.iter().map(word)).join(" ")).collect()
}

fn short(tasks: u64) -> Scene {
    Scene { tasks, run_ms: 7, ..Scene::default() }
}

/// How many tasks end with each command.
async fn ends(scene: Scene) -> Vec<usize> {
    let mut ends = Vec::from_iter(commands(scene).await.iter().map(|it| it.matches("end").count()));
    ends.sort_unstable();
    ends
}

#[tokio::test(start_paused = true)]
async fn a_start_is_deferred_briefly_if_the_job_allows_it() {
    assert_eq!(commands(short(1)).await, ["start-7 end"]);
    assert_eq!(commands(Scene { run_ms: 90, ..short(1) }).await, ["start-20", "end"]);
    assert_eq!(commands(Scene { needs_prompt_start: true, ..short(1) }).await, ["start-0", "end"]);
}

#[tokio::test(start_paused = true)]
async fn a_merged_command_is_bounded_by_count_and_by_what_the_engine_may_copy() {
    assert_eq!(ends(short(120)).await, [20, 50, 50]);
    assert_eq!(ends(Scene { payload_bytes: 100 << 10, ..short(5) }).await, [1, 2, 2]);
    assert_eq!(ends(Scene { payload_bytes: 3 << 20, ..short(3) }).await, [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn reports_wait_to_be_merged_only_while_four_commands_are_in_flight() {
    assert_eq!(ends(Scene { stagger_ms: 1, ..short(7) }).await, [1, 1, 1, 1, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_report_does_not_take_others_with_it() {
    let rejected = Failure::Rejected(Rejection::TaskMissing { task: TaskId(2) });
    for refusal in [Err(rejected), Ok(vec![false])] {
        assert_eq!(ends(Scene { refusal: Some(refusal), ..short(4) }).await, [1, 1, 1]);
    }
}
