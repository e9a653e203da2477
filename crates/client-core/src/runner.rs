//! What a machine that runs tasks asks of the cluster, for `bessemer runner`.
//!
//! Not here: running them, and what the words mean (crate `remote`).
//! Invariants: all calls go to one node, so that the one that hears the runner also tells it what it has;
//!   when that node is left, what is under way there is asked of the next one. Nothing waits for a silent
//!   node for longer than its constant here says.

mod members;
mod tunnel;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bessemer_wire_core::v1::runner_service_client::RunnerServiceClient;
use bessemer_wire_core::v1::{
    GetGroupsRequest, GetJobRequest, GetJobResponse, GetWarmPlanRequest, GetWarmPlanResponse,
    RunnerHeldRequest, RunnerHeldResponse, RunnerJoinRequest, RunnerJoinResponse,
    RunnerPackagePart, RunnerPackageRequest, RunnerReportRequest,
};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use self::members::address_of;
pub use self::tunnel::{TunnelFrames, Tunnels};
use crate::client::{Client, pauses};
use crate::endpoints::{At, TlsFailures};
use crate::error::{Error, Outcome};

/// Source of all: a lease of 10 s, which begins when a join is sent.
///
/// A node that has not answered a join by then is left. An election takes less.
const JOIN_TIME_MAX: Duration = Duration::from_secs(2);
/// For a join at one node after the other.
const JOIN_PATIENCE: Duration = Duration::from_secs(5);
/// For each node to say whether it leads.
const PROBE_TIME_MAX: Duration = Duration::from_millis(250);
/// Lists come every second.
const LIST_TIME_MAX: Duration = Duration::from_secs(3);
/// For what may take long on a slow line. A node that is gone is found by joins and lists.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// Calls for jobs and reports in flight at once; more wait. A node allows 250 calls on a connection,
/// and a join must never wait for one of them.
const TASK_CALLS_MAX: usize = 128;

/// The runner protocol, used by `bessemer runner`. Clones use the same node.
#[derive(Clone)]
pub struct Runner {
    client: Client,
    task_calls: Arc<Semaphore>,
    serving_node: Arc<AtomicUsize>,
    learned: watch::Sender<Vec<String>>,
}

/// The largest response is a job with an HTTP event, in which a body of 3 MiB can double.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

type Calls = RunnerServiceClient<Channel>;

impl Client {
    /// Returns a client for the runner protocol. Requires a runner token.
    pub fn runner(&self) -> Runner {
        let task_calls = Arc::new(Semaphore::new(TASK_CALLS_MAX));
        let learned = watch::Sender::new(Vec::new());
        Runner { client: self.clone(), task_calls, serving_node: Arc::default(), learned }
    }
}

/// How long one node may take, and all of them together; `None` for as long as it takes.
#[derive(Clone, Copy)]
struct Times {
    one: Duration,
    all: Option<Duration>,
}

impl Runner {
    /// The index of the configured endpoint that last served a call or sent a list of tasks. It stays current.
    pub fn serving_node(&self) -> Arc<AtomicUsize> {
        self.serving_node.clone()
    }

    fn note_served(&self, at: At) {
        let endpoints = &self.client.shared.endpoints;
        // A late response must not lead back to a node that has failed since.
        if endpoints.is_current(at) {
            endpoints.note_served();
            if let Some(index) = at.index {
                self.serving_node.store(index, Ordering::Relaxed);
            }
        }
    }

    /// Returns the number of groups in the cluster. Retries until the client's timeout.
    pub async fn groups(&self) -> Result<u32, Error> {
        let times = Times { one: JOIN_TIME_MAX, all: Some(self.client.shared.patience) };
        let run = |mut calls: Calls, request| async move { calls.get_groups(request).await };
        Ok(self.call(times, GetGroupsRequest {}, run).await?.groups)
    }

    /// Returns the only group that a worker joins, and whether its project has egress settings.
    /// Requires a project token with the permission `work`. Retries until the client's timeout. Later
    /// calls go to the group's leader, if that is among the endpoints.
    pub async fn worker_group(&self) -> Result<(u32, bool), Error> {
        let times = Times { one: JOIN_TIME_MAX, all: Some(self.client.shared.patience) };
        let run = |mut calls: Calls, request| async move { calls.get_groups(request).await };
        let why = "A worker needs a project token, not a runner token. Create one with \
                   `bessemer token create --worker`";
        let found = self.call(times, GetGroupsRequest {}, run).await?;
        let group =
            found.worker_group.ok_or_else(|| Error::new("Forbidden", why, Outcome::Refused))?;
        if !found.leads_worker_group {
            self.move_to_leader().await;
        }
        Ok((group, found.worker_has_egress))
    }

    /// A follower forwards each report, and learns of each assignment one message later.
    async fn move_to_leader(&self) {
        let endpoints = &self.client.shared.endpoints;
        let Some(current) = endpoints.current().0.index else { return };
        for index in (0..endpoints.count()).filter(|index| *index != current) {
            let mut calls = Calls::new(endpoints.channel(index));
            let asked = calls.get_groups(self.client.shared.request(GetGroupsRequest {}));
            if let Ok(Ok(found)) = timeout(PROBE_TIME_MAX, asked).await
                && found.get_ref().leads_worker_group
            {
                return endpoints.move_to(index);
            }
        }
    }

    /// Joins the cluster, and returns the incarnation and the lease duration. Fails if the join is
    /// rejected, or if no node responds within 5 seconds.
    pub async fn renew_lease(
        &self,
        mut join: RunnerJoinRequest,
    ) -> Result<RunnerJoinResponse, Error> {
        let times = Times { one: JOIN_TIME_MAX, all: Some(JOIN_PATIENCE) };
        join.configured_addresses = self.urls().iter().map(|url| address_of(url).into()).collect();
        let run = |mut calls: Calls, mut request: Request<RunnerJoinRequest>| {
            let used = self.client.shared.endpoints.current_url();
            request.get_mut().used_address = address_of(&used).to_owned();
            async move { calls.join(request).await }
        };
        let joined = self.call(times, join, run).await?;
        self.learn(&joined.member_addresses);
        Ok(joined)
    }

    /// Returns what is needed to run a task. Retries until it gets a response or a rejection.
    pub async fn job(&self, job: GetJobRequest) -> Result<GetJobResponse, Error> {
        let times = Times { one: ANSWER_TIME_MAX, all: None };
        let run = |mut calls: Calls, request| async move { calls.get_job(request).await };
        let _permit = self.task_calls.acquire().await;
        self.call(times, job, run).await
    }

    /// Returns the plan for warm instances. Asks the current node once, because the runner asks
    /// periodically, and its joins find a node that has failed.
    pub async fn warm_plan(&self, plan: GetWarmPlanRequest) -> Result<GetWarmPlanResponse, Error> {
        let (at, channel) = self.client.shared.endpoints.current();
        let mut calls = RunnerServiceClient::new(channel);
        let asked = calls.get_warm_plan(self.client.shared.request(plan));
        Ok(self.here(at, ANSWER_TIME_MAX, asked).await?.into_inner())
    }

    /// Returns whether each report was accepted. Retries until it gets a response or a rejection.
    pub async fn report(&self, report: RunnerReportRequest) -> Result<Vec<bool>, Error> {
        let times = Times { one: ANSWER_TIME_MAX, all: None };
        let run = |mut calls: Calls, request| async move { calls.report(request).await };
        let _permit = self.task_calls.acquire().await;
        Ok(self.call(times, report, run).await?.accepted)
    }

    /// Returns the parts of a package, for the caller to read one at a time.
    pub fn parts(&self, package: RunnerPackageRequest) -> RunnerParts {
        RunnerParts { runner: self.clone(), package, open: None }
    }

    /// Watches the list of tasks assigned to the runner.
    pub fn held(&self, held: RunnerHeldRequest) -> RunnerLists {
        RunnerLists { runner: self.clone(), held, open: None }
    }

    /// One call, at one node after the other.
    async fn call<T, R, F>(
        &self,
        times: Times,
        body: T,
        run: impl Fn(Calls, Request<T>) -> F,
    ) -> Result<R, Error>
    where
        T: Clone,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let endpoints = &self.client.shared.endpoints;
        let (began, mut pauses, mut refusals) = (Instant::now(), pauses(), 0);
        let mut tls_failures = TlsFailures::default();
        loop {
            let (at, channel) = endpoints.current();
            let mut request = self.client.shared.request(body.clone());
            request.set_timeout(times.one);
            let calls = Calls::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            let asked = run(calls, request);
            let error = match self.here(at, times.one, asked).await {
                Ok(response) => {
                    self.note_served(at);
                    return Ok(response.into_inner());
                }
                // A call without a deadline waits for the certificates to be fixed.
                Err(error) if times.all.is_some() => tls_failures.record(endpoints, at, error),
                Err(error) => error,
            };
            refusals += usize::from(is_stranger(&error));
            let asks_others =
                is_stranger(&error) && (times.all.is_none() || refusals < endpoints.count());
            // Another server may have the address of a node that was replaced.
            let may_fall_back = at.index.is_some()
                && (error.is_tls() || is_stranger(&error))
                && !self.learned.borrow().is_empty();
            if error.outcome == Outcome::Refused && !asks_others && !may_fall_back {
                return Err(error);
            }
            endpoints.leave(at, &error);
            let pause = pauses.next().unwrap_or_default();
            if times.all.is_some_and(|all| began.elapsed() + pause >= all) {
                return Err(error);
            }
            endpoints.pause(pause).await;
        }
    }

    /// What comes of a call at the node at `at`, within `longest`, as long as that is the one to ask.
    async fn here<R>(
        &self,
        at: At,
        longest: Duration,
        call: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<Response<R>, Error> {
        tokio::select! {
            answer = timeout(longest, call) => Ok(answer.map_err(|_| silent(longest))??),
            () = self.client.shared.endpoints.left(at) => Err(left()),
        }
    }

    /// The next message of a stream from the node at `at`.
    async fn next<R>(
        &self,
        at: At,
        stream: &mut Streaming<R>,
        longest: Duration,
    ) -> Result<R, Error> {
        tokio::select! {
            next = timeout(longest, stream.message()) => {
                let ended = || Error::disconnected("The stream ended", Outcome::Unknown);
                next.map_err(|_| silent(longest))??.ok_or_else(ended)
            }
            () = self.client.shared.endpoints.left(at) => Err(left()),
        }
    }
}

/// A node that has not heard of a new token yet; others may have.
fn is_stranger(error: &Error) -> bool {
    error.code == "Unauthorized"
}

fn silent(longest: Duration) -> Error {
    let detail = format!("The node did not respond within {} s", longest.as_secs());
    Error::disconnected(&detail, Outcome::Unknown)
}

fn left() -> Error {
    Error::disconnected("The client is reconnecting after a failed call", Outcome::Unknown)
}

/// The parts of a package. When a node fails, the download resumes at the next one.
pub struct RunnerParts {
    runner: Runner,
    /// `skip` counts the parts that were returned.
    package: RunnerPackageRequest,
    open: Option<(At, Streaming<RunnerPackagePart>)>,
}

impl RunnerParts {
    /// Returns the next part. Do not call it after the last one. Fails only on a rejection.
    pub async fn next(&mut self) -> Result<RunnerPackagePart, Error> {
        let mut pauses = pauses();
        loop {
            let (current, channel) = self.runner.client.shared.endpoints.current();
            let at = self.open.as_ref().map_or(current, |(at, _)| *at);
            match self.next_at(at, channel).await {
                Ok(part) => return Ok(part),
                Err(error) if error.outcome == Outcome::Refused && !is_stranger(&error) => {
                    return Err(error);
                }
                Err(error) => self.runner.client.shared.endpoints.leave(at, &error),
            }
            self.runner.client.shared.endpoints.pause(pauses.next().unwrap_or_default()).await;
        }
    }

    async fn next_at(&mut self, at: At, channel: Channel) -> Result<RunnerPackagePart, Error> {
        let runner = &self.runner;
        let mut parts = match self.open.take() {
            Some((_, parts)) => parts,
            None => {
                let request = runner.client.shared.request(self.package.clone());
                let mut calls = RunnerServiceClient::new(channel);
                runner.here(at, ANSWER_TIME_MAX, calls.get_package(request)).await?.into_inner()
            }
        };
        let part = runner.next(at, &mut parts, ANSWER_TIME_MAX).await?;
        self.package.skip += 1;
        self.open = Some((at, parts));
        Ok(part)
    }
}

/// The lists of tasks assigned to a runner. Reconnects automatically.
pub struct RunnerLists {
    runner: Runner,
    held: RunnerHeldRequest,
    open: Option<(At, Streaming<RunnerHeldResponse>)>,
}

impl RunnerLists {
    /// Waits for the next list, from any node. Not cancel-safe.
    pub async fn next(&mut self) -> RunnerHeldResponse {
        let mut pauses = pauses();
        loop {
            let endpoints = &self.runner.client.shared.endpoints;
            let (at, told) = match self.open.take() {
                Some((at, mut stream)) => {
                    let told = self.runner.next(at, &mut stream, LIST_TIME_MAX).await;
                    (at, told.map(|list| (list, stream)))
                }
                None => {
                    let (at, channel) = endpoints.current();
                    (at, self.open(at, channel).await)
                }
            };
            match told {
                Ok((list, stream)) => {
                    self.runner.note_served(at);
                    self.runner.learn(&list.member_addresses);
                    self.open = Some((at, stream));
                    return list;
                }
                Err(error) => {
                    // Whoever joins says what is wrong.
                    endpoints.leave(at, &error);
                    endpoints.pause(pauses.next().unwrap_or_default()).await;
                }
            }
        }
    }

    /// A stream with its first list.
    async fn open(
        &self,
        at: At,
        channel: Channel,
    ) -> Result<(RunnerHeldResponse, Streaming<RunnerHeldResponse>), Error> {
        let request = self.runner.client.shared.request(self.held.clone());
        let mut calls = RunnerServiceClient::new(channel);
        let opened = self.runner.here(at, LIST_TIME_MAX, calls.held(request)).await?;
        let mut stream = opened.into_inner();
        let list = self.runner.next(at, &mut stream, LIST_TIME_MAX).await?;
        Ok((list, stream))
    }
}
