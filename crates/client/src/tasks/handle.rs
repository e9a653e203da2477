//! A submitted task, which is followed through its retries.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bessemer_client_core::milliseconds;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::project::{PAUSE, refused};
use super::{Project, StreamUrl, TaskStream, lock, payload};
use crate::latest::{self, TaskState};
use crate::{Error, Outcome};

/// How long a node holds one request for a task's end, or for its next event.
pub(super) const POLL: Duration = Duration::from_secs(20);
/// The timeout of such a request, which includes the time for a failover.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait of the request that has the result of a short task in its response.
const FIRST_POLL: Duration = Duration::from_secs(1);

/// A task that returns `R`, together with its retries. Dropping it does not affect the task.
pub struct TaskHandle<R> {
    project: Project,
    id: String,
    existed: bool,
    /// The id of the latest try that this handle has seen. Older tries leave the history first.
    latest: Mutex<String>,
    /// Its submit has created the task, and it has not waited for the result yet.
    is_new: AtomicBool,
    result: PhantomData<fn() -> R>,
}

impl<R> TaskHandle<R> {
    pub(super) fn new(project: &Project, id: String, existed: bool) -> TaskHandle<R> {
        let (latest, is_new) = (Mutex::new(id.clone()), AtomicBool::new(!existed));
        TaskHandle { project: project.clone(), id, existed, latest, is_new, result: PhantomData }
    }

    /// Returns the id of the first try. [`Task::handle`](super::Task::handle) accepts it.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns whether the task existed before this handle, as it can with `unique` or `once`.
    pub fn existed(&self) -> bool {
        self.existed
    }

    /// Waits for the last try, and returns its result.
    ///
    /// Once the project has reached the cluster, the wait outlasts failovers and outages of any
    /// length. It is cancel safe, so use [`tokio::time::timeout`] to limit it.
    pub async fn result(&self) -> Result<R, ResultError>
    where
        R: DeserializeOwned,
    {
        if let Some((source, body)) = self.quick_result().await? {
            return decode(&self.latest(), &source, &body);
        }
        let mut missing = String::new();
        loop {
            let request = self.get_latest().with_wait_ms(milliseconds(POLL));
            let task = match self.project.call_through_outages(request, POLL_TIMEOUT).await {
                Err(error) if self.returns_to_first(&error, &mut missing) => continue,
                task => task?,
            };
            if task.state() == TaskState::Complete {
                return self.read_result(task).await;
            }
            if self.follow(&task) {
                continue;
            }
            if task.ended_at_ms.is_some() {
                return Err(ResultError::Failed(Box::new(task)));
            }
            // A node that is draining ends each wait at once.
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns a reader of the job's stream, which has what all its tries
    /// [emit](super::Context::emit), and their progress. It sees each stored event once and in
    /// order, and ends with the job.
    ///
    /// Items deserialize as `T`. Use [`serde_json::Value`] if their types differ.
    pub fn stream<T>(&self) -> TaskStream<T> {
        TaskStream::new(&self.project, &self.id)
    }

    /// Creates a short-lived URL at which a browser's `EventSource` reads this job's stream,
    /// without a token. The URL allows nothing else and cannot be revoked, so treat it as a secret.
    pub fn stream_url(&self) -> StreamUrl {
        StreamUrl::new(&self.project, &self.id)
    }

    /// Returns the latest try, with its `state`, `percent` and `message`.
    pub async fn status(&self) -> Result<latest::Task, Error> {
        let mut missing = String::new();
        loop {
            let task = match self.project.call(self.get_latest()).await {
                Err(error) if self.returns_to_first(&error, &mut missing) => continue,
                task => task?,
            };
            if !self.follow(&task) {
                return Ok(task);
            }
        }
    }

    /// Cancels the latest try. It returns `false` if that try had already completed or failed.
    pub async fn cancel(&self) -> Result<bool, Error> {
        loop {
            let id = self.latest();
            let request = latest::CancelTaskRequest::default().with_project(self.project.id());
            match self.project.call(request.with_task(&id)).await {
                Ok(_) => return Ok(true),
                Err(error) if error.code == "TaskEnded" || error.code == "TaskMissing" => {}
                Err(error) => return Err(error),
            }
            if self.status().await?.id == id {
                return Ok(false);
            }
        }
    }

    /// Sends up to 1 MiB of JSON to the task's [`wait_signal`](super::Context::wait_signal), which
    /// may come later. The first signal of a name wins. It fails if the last try has ended, or if
    /// the wait has timed out.
    pub async fn signal(&self, name: &str, value: impl Serialize) -> Result<(), Error> {
        let value = serde_json::to_string(&value).map_err(|error| {
            refused("RequestMalformed", format!("The signal {name:?} is not JSON: {error}"))
        })?;
        let request = latest::SignalTaskRequest::default().with_project(self.project.id());
        let (request, mut missing) = (request.with_name(name).with_value(value), String::new());
        loop {
            match self.project.call(request.clone().with_task(self.latest())).await {
                Err(error) if self.returns_to_first(&error, &mut missing) => {}
                outcome => return outcome.map(drop),
            }
        }
    }

    /// A long job loses its oldest retries. If `error` says so of the latest known try, this goes
    /// back to the first try. `missing` remembers that try, so that it happens once for each.
    fn returns_to_first(&self, error: &Error, missing: &mut String) -> bool {
        let mut latest = lock(&self.latest);
        let returns = error.code == "TaskMissing" && *latest != self.id && *latest != *missing;
        if returns {
            *missing = std::mem::replace(&mut *latest, self.id.clone());
        }
        returns
    }

    fn latest(&self) -> String {
        lock(&self.latest).clone()
    }

    fn get_latest(&self) -> latest::GetTaskRequest {
        latest::GetTaskRequest::default().with_project(self.project.id()).with_task(self.latest())
    }

    /// Moves on to the retry of `task`, and returns whether there is one.
    fn follow(&self, task: &latest::Task) -> bool {
        let has_failed = matches!(task.state(), TaskState::Error | TaskState::TimedOut);
        let Some(retry) = task.again.as_ref().filter(|_| has_failed) else { return false };
        lock(&self.latest).clone_from(retry);
        true
    }

    fn get_result(&self, id: &str) -> latest::GetTaskResultRequest {
        latest::GetTaskResultRequest::default().with_project(self.project.id()).with_task(id)
    }

    /// The result in one request, if the latest try completes soon.
    async fn quick_result(&self) -> Result<Option<(latest::ResultSource, Bytes)>, Error> {
        // Success is final, so only a deletion since the submit could make a node's own state wrong.
        let request = self.get_result(&self.latest()).with_wait_ms(milliseconds(FIRST_POLL));
        let request = request.with_stale(self.is_new.swap(false, Ordering::Relaxed));
        match self.project.call_through_outages(request, POLL_TIMEOUT).await {
            Ok(result) => {
                let source = result.source.filter(|source| source.state() == TaskState::Complete);
                Ok(source.map(|source| (source, result.body)))
            }
            Err(error) if error.outcome == Outcome::Refused => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn read_result(&self, task: latest::Task) -> Result<R, ResultError>
    where
        R: DeserializeOwned,
    {
        let mut body = Bytes::new();
        if task.result_bytes() > 0 {
            let request = self.get_result(&task.id);
            body = self.project.call_through_outages(request, POLL_TIMEOUT).await?.body;
        }
        let mut source = latest::ResultSource::default().with_code(task.code);
        (source.group, source.tracestate) = (task.group, task.tracestate);
        decode(&task.id, &source, &body)
    }
}

fn decode<R: DeserializeOwned>(
    id: &str,
    source: &latest::ResultSource,
    body: &[u8],
) -> Result<R, ResultError> {
    let value = if body.is_empty() { serde_json::Value::Null } else { payload::parse(body) };
    let may_be_packed = source.group.is_some() || payload::is_marked(source.tracestate());
    let value = if may_be_packed { payload::unpack(&value) } else { &value };
    payload::deserialize(value).map_err(|why| {
        let name = &source.code;
        ResultError::Mismatch(format!("Task {id} of {name} has an unexpected result: {why}"))
    })
}

impl<R> Clone for TaskHandle<R> {
    fn clone(&self) -> TaskHandle<R> {
        let (latest, is_new) = (Mutex::new(self.latest()), AtomicBool::new(false));
        TaskHandle { project: self.project.clone(), id: self.id.clone(), latest, is_new, ..*self }
    }
}

impl<R> fmt::Debug for TaskHandle<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskHandle").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The reason why [`TaskHandle::result`] has no result.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ResultError {
    /// The last try failed, timed out or was cancelled. Its `state`, `message` and `error` say why.
    /// See also [`ResultError::is_superseded`].
    Failed(Box<latest::Task>),
    /// The task completed, but its result does not deserialize as the handle's type.
    Mismatch(String),
    /// The cluster rejected the request, or has never been reached. The task may still be running.
    Request(Error),
}

impl ResultError {
    /// Returns whether a newer job has [superseded](super::Call::supersede) the job, or its parent.
    pub fn is_superseded(&self) -> bool {
        matches!(self, ResultError::Failed(task) if task.superseded)
    }
}

impl From<Error> for ResultError {
    fn from(error: Error) -> ResultError {
        ResultError::Request(error)
    }
}

impl fmt::Display for ResultError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ResultError::Failed(task) => {
                write_ending(f, &task.id, &task.code, task.state(), &task.message)
            }
            ResultError::Mismatch(why) => f.write_str(why),
            ResultError::Request(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ResultError {}

pub(super) fn write_ending(
    f: &mut fmt::Formatter<'_>,
    id: &str,
    function: &str,
    state: TaskState,
    message: &str,
) -> fmt::Result {
    let ending = match state {
        TaskState::TimedOut => "timed out",
        TaskState::Cancelled => "was cancelled",
        _ => "failed",
    };
    let separator = if message.is_empty() { "" } else { ": " };
    write!(f, "Task {id} of {function} {ending}{separator}{message}")
}
