//! Where workers run: processes of this machine, or a simulation.
//!
//! Not here: which tasks there are, and for how long a runner may have them.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::egress::EgressPlan;
use bessemer_model::work::{
    AttemptUsage, Capabilities, Cause, End, Job, RetryHint, RunnerResources, TaskResult, WarmPlan,
    WarmVersion,
};
use bessemer_package::Start;
use bessemer_seam::BoxFuture;
use bessemer_seam::dispatcher::PackageFile;
use bessemer_seam::retry_hint;

/// The package of a code.
pub struct Package<'a> {
    /// Fetches it when awaited.
    pub file: BoxFuture<'a, Result<Box<dyn PackageFile>, NoPlace>>,
    /// What the code starts, which decides whether a top folder is dropped.
    pub start: Start,
}

pub trait Backend: Send + Sync + 'static {
    /// Finds what an earlier start of this runner left. Asked once, before anything else; a runner that asks
    /// has workers that outlive it, for as long as they were let run. `boot` is the number of this start.
    fn find(&self, boot: u64) -> BoxFuture<'_, Found>;

    /// Gets everything ready for an attempt that there never was before, which may take long. `package` is
    /// that of the code, if it has one. Where that fails, nothing is left.
    fn prepare<'a>(
        &'a self,
        attempt: u32,
        job: Job,
        package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>>;

    /// What it provides to tasks; reported with each join.
    fn capabilities(&self) -> Capabilities {
        Capabilities::default()
    }

    /// What it can provide and enforce of the resources that its machine is configured to offer.
    fn resources(&self, configured: RunnerResources) -> RunnerResources {
        configured
    }

    /// Called after each successful join, before any task starts under it, and must not block. The
    /// lease ends at `until`, by the runtime's `elapsed`. `plan` is as `Grant::egress`.
    fn lease_renewed(&self, _until: Duration, _plan: Option<Arc<EgressPlan>>) {}

    /// The versions that its idle instances have served.
    fn warm_versions(&self) -> Vec<WarmVersion> {
        Vec::new()
    }

    /// Stops the idle instances that are stale, and keeps those on standby. Must not block.
    fn follow_warm_plan(&self, _plan: &WarmPlan) {}

    /// Starts one instance for a job of `WarmPlan::standby` if it lacks any, and waits until that
    /// is ready. Returns whether it did.
    fn warm_up<'a>(&'a self, _job: &'a Job, _package: Option<Package<'a>>) -> BoxFuture<'a, bool> {
        Box::pin(ready(false))
    }

    /// Whether the machine now blocks all connections of the project with this number.
    fn blocks(&self, _project: u64) -> bool {
        false
    }

    /// Whether the connections of tasks are blocked when the runner's lease ends.
    fn leases_egress(&self) -> bool {
        false
    }

    /// Whether it needs egress plans at once, so that it must join often even while it is idle.
    fn follows_egress(&self) -> bool {
        self.capabilities().egress.is_some()
    }

    /// Whether a worker's egress tunnel has been down at any time since then, by the runtime's
    /// `elapsed`. It may wait for a heartbeat to find out.
    fn has_lost_tunnel(&self, _since: Duration) -> BoxFuture<'_, bool> {
        Box::pin(ready(false))
    }

    /// Whether there is any sense in giving it tasks now. Asked with each sign of life, so it answers soon.
    fn is_fit(&self) -> BoxFuture<'_, bool> {
        Box::pin(ready(true))
    }

    /// What a task waits for that is being prepared, if that takes long: for its user.
    fn awaits(&self, _task: TaskId) -> Option<String> {
        None
    }

    /// Removes what is left of attempts that nobody has, and of nothing else.
    fn tidy(&self) -> BoxFuture<'_, ()>;

    /// Returns when nothing runs any more. No attempt is prepared after that.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// After `stop`: removes what takes long to remove, and is in no task's way.
    fn clear(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Both.
    fn end(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.stop().await;
            self.clear().await;
        })
    }
}

/// Why there is no place for an attempt. A sentence each.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoPlace {
    /// It would be so on every machine; for the user.
    Task(String),
    /// This machine lacks something, and another may do better; for its operator.
    Machine(String),
}

/// What an earlier start of a runner left.
pub struct Found {
    /// The number under which the cluster knows it: that of the earlier start, when there are places.
    pub boot: u64,
    /// With a worker that runs, or whose end nobody has heard. Of all others nothing runs any more, nor will.
    pub places: Vec<(TaskId, u32, Box<dyn Place>)>,
}

/// The place of one attempt, with everything ready. All times are by the runtime's `elapsed`.
pub trait Place: Send {
    /// Called before `start`. If the attempt still runs in a shared process at `at`, the graces of
    /// that process end. An attempt with its own process needs no more than its `grant`.
    fn limit_graces(&mut self, _at: Duration) {}

    /// Starts the worker. Whatever becomes of the runner, it ends at `until` plus its job's
    /// `Terms::grace`. In a shared process, the longest grace of the running attempts counts.
    fn start(&mut self, until: Duration) -> BoxFuture<'_, ()>;

    /// It may run until then.
    fn prolong(&mut self, until: Duration) -> BoxFuture<'_, ()>;

    /// Its `Terms::granted` ends at `until`. It may run until then, even without a lease.
    fn grant(&mut self, _until: Duration) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Asks the worker to end, and ends it when it does not.
    fn stop(&mut self) -> BoxFuture<'_, ()>;

    /// Waits for the end of a worker that was started. `None` when nobody let it run any longer.
    /// Cancel-safe.
    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>>;

    /// After `ended` has returned `None`: whether it is certain that the task's code has not begun,
    /// because its instance ended before it got the event.
    fn is_undelivered(&self) -> bool {
        false
    }

    fn log(&mut self) -> BoxFuture<'_, Log>;

    /// What the worker has written by now from byte `from` on, `bytes_max` bytes at most; less than
    /// `LOG_BYTES_MAX` before the end, whatever was asked for.
    fn log_from(&mut self, from: u64, bytes_max: usize) -> BoxFuture<'_, LogPart>;

    /// What a worker that has ended left as its result, within the limits of `TaskResult`. The error
    /// tells the user why it is invalid.
    fn result(&mut self) -> BoxFuture<'_, Result<Option<TaskResult>, String>> {
        Box::pin(ready(Ok(None)))
    }

    /// The text of the retry hint that a failed worker left; empty for none. The error tells the
    /// user why it cannot be read.
    fn retry_hint(&mut self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(ready(Ok(String::new())))
    }

    fn times(&self) -> Times;

    /// What the image of its code is, by its digest, if that was found out for this place.
    fn pinned(&self) -> Option<&str> {
        None
    }

    /// Ends what runs, and removes all that there was.
    fn remove(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// How a worker ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finish {
    pub end: End,
    /// Why, for the user; empty where the end says all.
    pub why: String,
    /// As `Ran::cause`.
    pub cause: Option<Cause>,
}

impl Finish {
    /// Whether it died of a SIGTERM that its runner did not send. A shell reports that as 143.
    pub fn is_by_sigterm(&self) -> bool {
        let cause = self.why.split(',').next();
        self.end == End::Error && matches!(cause, Some("killed by signal 15" | "exit code 143"))
    }

    /// Takes a failed worker's retry hint from `place`. An invalid one is only noted in `why`.
    pub async fn take_retry_hint(&mut self, place: &mut dyn Place) -> Option<RetryHint> {
        if !matches!(self.end, End::Error | End::TimedOut) {
            return None;
        }
        let problem = match place.retry_hint().await {
            Ok(text) if text.is_empty() => return None,
            Ok(text) => {
                let throttled = text.strip_prefix("throttled ");
                match retry_hint::parse(throttled.unwrap_or(&text)) {
                    Some(hint) => {
                        if throttled.is_some() && self.end == End::Error {
                            self.cause = Some(Cause::Throttled);
                        }
                        return Some(hint);
                    }
                    None => "it must be `never` or a number of seconds".to_owned(),
                }
            }
            Err(problem) => problem,
        };
        // Clients read the exit code up to a comma.
        self.why = format!("{}, the retry hint was ignored ({problem})", self.why);
        None
    }

    /// Takes the result from `place`. An invalid one fails a task that would be complete; any other
    /// end keeps its own reason.
    pub async fn with_result(self, place: &mut dyn Place) -> (Finish, Option<TaskResult>) {
        match place.result().await {
            Ok(result) => (self, result),
            Err(why) if self.end == End::Complete => {
                (Finish { end: End::Error, why, cause: None }, None)
            }
            Err(_) => (self, None),
        }
    }
}

/// How long those steps took that a backend alone can see; zero for what is not over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Times {
    /// Fetching the package, and unpacking it: a part of preparing.
    pub code: Duration,
    /// From the order to start to the worker's first instruction.
    pub release: Duration,
    /// From that to its end.
    pub run: Duration,
    /// An instance was started for the attempt. `release` then lasts until it was ready.
    pub is_cold_start: bool,
    /// Once it has ended.
    pub usage: AttemptUsage,
}

/// A part of what a worker wrote.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogPart {
    /// Place of its first byte.
    pub from: u64,
    /// Empty when there is nothing new.
    pub bytes: Vec<u8>,
}

/// The end of what a worker wrote, and the length of all of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Log {
    pub tail: Vec<u8>,
    pub bytes: u64,
}
