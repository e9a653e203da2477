//! The test mode: runs jobs in the test's process, through the code that a worker's events take.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::attempt::Attempt;
use super::batch::Item;
use super::eager_store::EagerStore;
use super::failure::Retry;
use super::hooks::{ENDED_VARIABLE, ON_CANCEL, ON_FAILURE, hook_name};
use super::router::Handler;
use super::run::{Outcome, call, check_size, execute, unknown_function};
use super::{BatchTask, Failure, Router, StreamError, StreamEvent, Task, payload, stream};
use crate::latest::{self, TaskState};

/// How often a job without `retries` may ask for one. It also bounds the runs of a throttled job.
const REQUESTED_RETRIES_MAX: u32 = 100;

/// Runs the functions of a router in a test, without a cluster or a worker.
///
/// Arguments, results, steps and items are serialized as in production. A failed job is retried by
/// its `retries`, without the delay, and then its [`on_failure`](Router::on_failure) runs. Sleeps
/// are skipped, and timeouts and limits are ignored. Logs go to standard error. There is no
/// cluster, so [`Context::project`](super::Context::project) fails.
///
/// ```
/// use bessemer_client::tasks::{Eager, Router, StreamEvent, Task};
///
/// const SPELL: Task<String, usize> = Task::new("spell");
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), bessemer_client::tasks::Failure> {
/// let router = Router::new().task(SPELL, async |cx, word| {
///     word.chars().try_for_each(|letter| cx.emit(&letter))?;
///     Ok(word.len())
/// });
/// let job = Eager::new(router).run(SPELL, "hi".into()).await;
/// let events = job.stream::<char>()?;
/// assert_eq!(events.iter().filter_map(StreamEvent::value).collect::<String>(), "hi");
/// assert_eq!(job.result?, 2);
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct Eager {
    router: Router,
    signals: HashMap<String, String>,
    variables: HashMap<String, String>,
    last_id: AtomicU64,
}

/// A job that [`Eager::run`] has run to its end.
#[derive(Debug)]
pub struct EagerJob<R> {
    /// The result or the failure of the last try.
    pub result: Result<R, Failure>,
    /// The outcome of the hook `on_failure`, if the job has failed and has that hook.
    pub on_failure: Option<Result<(), Failure>>,
    events: Vec<latest::StreamEvent>,
}

impl<R> EagerJob<R> {
    /// Returns the events that [`TaskHandle::stream`](super::TaskHandle::stream) would yield.
    pub fn stream<T: DeserializeOwned>(&self) -> Result<Vec<StreamEvent<T>>, StreamError> {
        self.events.iter().filter_map(|event| stream::decode(event.clone()).transpose()).collect()
    }
}

/// The current try of one job.
struct Try {
    job_id: String,
    task_id: String,
    attempt: u32,
    retry: u32,
    retries: Option<u32>,
    /// For a hook, the value of `ENDED_VARIABLE`.
    ended: Option<String>,
}

impl Eager {
    /// Returns a runner for the functions of `router`.
    pub fn new(router: Router) -> Eager {
        let (signals, variables) = (HashMap::new(), HashMap::new());
        Eager { router, signals, variables, last_id: AtomicU64::new(0) }
    }

    /// Gives every job this signal. A wait for any other signal times out at once.
    pub fn signal(mut self, name: impl Into<String>, value: impl Into<Value>) -> Eager {
        self.signals.insert(name.into(), value.into().to_string());
        self
    }

    /// Sets what [`Context::variable`](super::Context::variable) returns, such as a secret.
    pub fn variable(mut self, name: impl Into<String>, value: impl Into<String>) -> Eager {
        self.variables.insert(name.into(), value.into());
        self
    }

    /// Runs one job to its end. The function of a [`BatchTask`] gets a list of one item.
    pub async fn run<A, R, K>(&self, task: Task<A, R, K>, arguments: A) -> EagerJob<R>
    where
        A: Serialize + DeserializeOwned,
        R: DeserializeOwned,
    {
        let (name, mut current) = (task.name(), self.first_try(task.retry_count()));
        let store = self.new_store(name, &current);
        let (outcome, on_failure) = match encode(&task, &arguments) {
            Ok(payload) => {
                let outcome = self.run_tries(name, &payload, &mut current, &store).await;
                let on_failure = self.on_failure(name, &payload, &current, &outcome).await;
                (outcome, on_failure)
            }
            refused => (refused, None),
        };
        let state = if outcome.is_ok() { TaskState::Complete } else { TaskState::Error };
        EagerJob { result: decode(outcome), on_failure, events: store.end(state) }
    }

    /// Cancels a job before its start, and returns the outcome of its
    /// [`on_cancel`](Router::on_cancel). It fails if the task lacks that hook.
    pub async fn cancel<A, R, K>(&self, task: Task<A, R, K>, arguments: A) -> Result<(), Failure>
    where
        A: Serialize + DeserializeOwned,
    {
        self.on_cancel(task.name(), &encode(&task, &arguments)?, false).await
    }

    /// Works like [`cancel`](Eager::cancel), for a job that a newer one has superseded.
    pub async fn supersede<A, R, K>(&self, task: Task<A, R, K>, arguments: A) -> Result<(), Failure>
    where
        A: Serialize + DeserializeOwned,
    {
        self.on_cancel(task.name(), &encode(&task, &arguments)?, true).await
    }

    /// Runs a job for each item, and returns their results in the same order. Up to the task's
    /// `batch` items share a call, and so do the items that are retried. `on_failure` runs for each
    /// item that has failed, and its own failure is only logged.
    pub async fn run_batch<I, R>(
        &self,
        task: BatchTask<I, R>,
        items: impl IntoIterator<Item = I>,
    ) -> Vec<Result<R, Failure>>
    where
        I: Serialize + DeserializeOwned,
        R: DeserializeOwned,
    {
        let mut outcomes: Vec<Outcome> = items.into_iter().map(|it| encode(&task, &it)).collect();
        let payloads = outcomes.iter().enumerate().filter_map(|(index, payload)| {
            Some((index, payload.clone().ok()?, self.first_try(task.retry_count())))
        });
        let mut waiting: Vec<(usize, String, Try)> = payloads.collect();
        let size = task.batch_size().unwrap_or(1).max(1) as usize;
        while !waiting.is_empty() {
            let jobs: Vec<_> = waiting.drain(..size.min(waiting.len())).collect();
            let returned = self.call_batch(task.name(), &jobs).await;
            let returned = returned.unwrap_or_else(|failure| vec![Err(failure); jobs.len()]);
            for ((index, payload, mut current), outcome) in jobs.into_iter().zip(returned) {
                outcomes[index] = outcome.and_then(check_size);
                if self.advance(&mut current, &outcomes[index]) {
                    waiting.push((index, payload, current));
                } else {
                    self.on_failure(task.name(), &payload, &current, &outcomes[index]).await;
                }
            }
        }
        outcomes.into_iter().map(decode).collect()
    }

    async fn run_tries(
        &self,
        name: &str,
        payload: &str,
        current: &mut Try,
        store: &Arc<EagerStore>,
    ) -> Outcome {
        loop {
            store.start_attempt();
            let attempt = Arc::new(Attempt::eager(name, self.variables(current), store.clone()));
            let outcome = execute(&attempt, self.router.handler(name), payload.into()).await;
            if !self.advance(current, &outcome) {
                return outcome;
            }
        }
    }

    /// Runs the hook if `outcome` is a failure, and if the function has the hook.
    async fn on_failure(
        &self,
        name: &str,
        payload: &str,
        last: &Try,
        outcome: &Outcome,
    ) -> Option<Result<(), Failure>> {
        let (failure, hook) = (outcome.as_ref().err()?, hook_name(name, ON_FAILURE));
        self.router.settings(&hook)?;
        let ended = json!({
            "task": last.task_id, "function": name, "state": "error",
            "message": failure.to_string(), "type": failure.kind(),
        });
        Some(self.run_hook(&hook, payload, ended).await)
    }

    async fn on_cancel(&self, name: &str, payload: &str, superseded: bool) -> Result<(), Failure> {
        let ended = json!({
            "task": self.new_id(), "function": name, "state": "cancelled", "superseded": superseded,
            "message": if superseded { "Superseded by a newer job" } else { "" },
        });
        self.run_hook(&hook_name(name, ON_CANCEL), payload, ended).await
    }

    async fn run_hook(&self, hook: &str, payload: &str, ended: Value) -> Result<(), Failure> {
        let settings = self.router.settings(hook).ok_or_else(|| unknown_function(hook))?;
        let retries = settings["retries"].as_u64().and_then(|count| count.try_into().ok());
        let mut current = Try { ended: Some(ended.to_string()), ..self.first_try(retries) };
        let store = self.new_store(hook, &current);
        let outcome = self.run_tries(hook, payload, &mut current, &store).await;
        outcome.map(drop).inspect_err(|failure| eprintln!("{hook} failed: {failure}"))
    }

    async fn call_batch(
        &self,
        name: &str,
        jobs: &[(usize, String, Try)],
    ) -> Result<Vec<Outcome>, Failure> {
        let Some(Handler::Batch(function)) = self.router.handler(name) else {
            return Err(unknown_function(name));
        };
        let items = jobs.iter().map(|(_, payload, current)| {
            let variables = self.variables(current);
            let event = payload::parse(payload.as_bytes());
            Item::of_task(|name| variables.get(name).map(String::as_str), event)
        });
        let (_, _, first) = &jobs[0];
        let store = Arc::new(EagerStore::new(&first.job_id, name, HashMap::new()));
        let attempt = Arc::new(Attempt::eager(name, self.variables(first), store));
        call(&attempt, &function, None, items.collect()).await
    }

    fn new_id(&self) -> String {
        format!("{:024x}", self.last_id.fetch_add(1, Ordering::Relaxed) + 1)
    }

    fn new_store(&self, name: &str, first: &Try) -> Arc<EagerStore> {
        Arc::new(EagerStore::new(&first.job_id, name, self.signals.clone()))
    }

    fn first_try(&self, retries: Option<u32>) -> Try {
        let id = self.new_id();
        Try { job_id: id.clone(), task_id: id, attempt: 1, retry: 0, retries, ended: None }
    }

    fn variables(&self, current: &Try) -> HashMap<String, String> {
        let retries_left = current.retries.unwrap_or(0).saturating_sub(current.retry);
        let own = [
            ("TASK_ID", current.task_id.clone()),
            ("TASK_ORIGINAL_ID", current.job_id.clone()),
            ("TASK_ATTEMPT", current.attempt.to_string()),
            ("TASK_RETRY", current.retry.to_string()),
            ("TASK_RETRIES_LEFT", retries_left.to_string()),
        ];
        let ended = current.ended.clone().map(|ended| (ENDED_VARIABLE, ended));
        let own = own.into_iter().chain(ended).map(|(name, value)| (name.to_owned(), value));
        self.variables.clone().into_iter().chain(own).collect()
    }

    /// Moves on to the job's next attempt, and returns whether `outcome` leads to one.
    fn advance(&self, current: &mut Try, outcome: &Outcome) -> bool {
        let retries = match outcome.as_ref().err().map(Failure::retry) {
            None | Some(Retry::Never | Retry::Unfit) => return false,
            Some(Retry::AsConfigured) => current.retries.unwrap_or(0),
            Some(Retry::After(_)) => current.retries.unwrap_or(REQUESTED_RETRIES_MAX),
            Some(Retry::Throttled(_)) => {
                current.attempt += 1;
                return current.attempt <= REQUESTED_RETRIES_MAX;
            }
        };
        if current.retry >= retries {
            return false;
        }
        (current.task_id, current.attempt) = (self.new_id(), 1);
        current.retry += 1;
        true
    }
}

// The variables are left out, because they include secrets.
impl fmt::Debug for Eager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Eager").field("router", &self.router).finish_non_exhaustive()
    }
}

fn encode<A: Serialize + DeserializeOwned, R, K>(task: &Task<A, R, K>, arguments: &A) -> Outcome {
    task.payload(arguments).map_err(|error| {
        let why = format!("The arguments of {} are not JSON: {error}", task.name());
        Failure::fatal("InvalidArguments", why)
    })
}

fn decode<R: DeserializeOwned>(outcome: Outcome) -> Result<R, Failure> {
    payload::deserialize(&payload::parse(outcome?.as_bytes()))
        .map_err(|why| Failure::fatal("InvalidResult", format!("The result is unexpected: {why}")))
}
