//! Reads a job's stream, and creates the URL at which a browser reads it.
//!
//! Invariant: the cursor moves only together with the events that it has passed, so each event is
//! returned once, whichever node responds and wherever a call is cancelled.

use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_client_core::milliseconds;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::handle::{POLL, POLL_TIMEOUT};
use super::project::PAUSE;
use super::{BoxFuture, Project, payload};
use crate::Error;
use crate::latest::{self, StreamEventKind, TaskState};

/// One event of a job's stream, whose items have the type `T`.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct StreamEvent<T = Value> {
    pub kind: EventKind<T>,
    /// Pass it to [`TaskStream::after`] to continue behind this event.
    pub cursor: String,
    /// The id of the first try of the job that the event belongs to.
    pub task_id: String,
    /// The name of that job's function.
    pub function: String,
    /// Whether that job is a child of the one whose stream is read.
    pub is_child: bool,
    /// When the event was stored, or when the job ended.
    pub at: SystemTime,
}

/// What a [`StreamEvent`] reports.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum EventKind<T = Value> {
    /// The job has called [`Context::emit`](super::Context::emit), possibly inside a step.
    #[non_exhaustive]
    Item { value: T, step: Option<String> },
    /// The job has called [`Context::progress`](super::Context::progress).
    #[non_exhaustive]
    Progress { percent: u32, message: String },
    /// A new attempt replaces the job's earlier items, except those of the steps in `keep_steps`.
    /// [`StreamOutput`](super::StreamOutput) applies that rule.
    #[non_exhaustive]
    Restart { keep_steps: Vec<String> },
    /// Items are missing here. Without a `count`, the stream is full, and all further items of the
    /// attempt are missing.
    #[non_exhaustive]
    Gap { count: Option<u64> },
    /// The job has ended, and has no automatic retry left.
    #[non_exhaustive]
    End { state: TaskState },
}

impl<T> StreamEvent<T> {
    /// Returns the value of an item, and `None` for any other kind.
    pub fn value(&self) -> Option<&T> {
        match &self.kind {
            EventKind::Item { value, .. } => Some(value),
            _ => None,
        }
    }
}

/// Returns `None` for a kind that a later release has added.
pub(super) fn decode<T: DeserializeOwned>(
    event: latest::StreamEvent,
) -> Result<Option<StreamEvent<T>>, StreamError> {
    let kind = match event.kind() {
        StreamEventKind::Item => {
            let value = serde_json::from_str(event.value()).map_err(|error| error.to_string());
            let value = value.and_then(|value| payload::deserialize(&value)).map_err(|why| {
                let (id, name) = (&event.task, &event.code);
                StreamError::Mismatch(format!("Task {id} of {name} has an unexpected item: {why}"))
            })?;
            EventKind::Item { value, step: Some(event.step).filter(|step| !step.is_empty()) }
        }
        StreamEventKind::Progress => {
            let percent = event.percent();
            EventKind::Progress { percent, message: event.message.unwrap_or_default() }
        }
        StreamEventKind::Restart => EventKind::Restart { keep_steps: event.keep_steps },
        StreamEventKind::Gap => EventKind::Gap { count: event.count },
        StreamEventKind::End => EventKind::End { state: event.state() },
        StreamEventKind::Unspecified => return Ok(None),
    };
    Ok(Some(StreamEvent {
        kind,
        cursor: event.cursor,
        task_id: event.task,
        function: event.code,
        is_child: event.child,
        at: UNIX_EPOCH.checked_add(Duration::from_millis(event.at_ms)).unwrap_or(UNIX_EPOCH),
    }))
}

/// A reader of one job's stream, from [`TaskHandle::stream`](super::TaskHandle::stream).
#[must_use = "a stream reads nothing until `next` is awaited"]
pub struct TaskStream<T = Value> {
    project: Project,
    request: latest::ReadStreamRequest,
    /// The events up to `request.after` that `next` has not returned yet.
    events: VecDeque<latest::StreamEvent>,
    has_ended: bool,
    item: PhantomData<fn() -> T>,
}

impl<T> TaskStream<T> {
    pub(super) fn new(project: &Project, task: &str) -> TaskStream<T> {
        let request = latest::ReadStreamRequest::default().with_project(project.id());
        TaskStream {
            project: project.clone(),
            request: request.with_task(task).with_wait_ms(milliseconds(POLL)),
            events: VecDeque::new(),
            has_ended: false,
            item: PhantomData,
        }
    }

    /// Starts behind the event with this [`cursor`](StreamEvent::cursor), instead of at the first.
    pub fn after(self, cursor: impl Into<String>) -> TaskStream<T> {
        let request = self.request.with_after(cursor);
        TaskStream { request, events: VecDeque::new(), has_ended: false, ..self }
    }

    /// Includes the events of the jobs that this job has submitted, as far as the token may read
    /// them. Their own children are not included.
    pub fn children(self) -> TaskStream<T> {
        TaskStream { request: self.request.with_children(true), ..self }
    }

    /// Waits for the next event. It returns `None` after the job's own [`EventKind::End`].
    ///
    /// Once the project has reached the cluster, the wait outlasts failovers and outages of any
    /// length. It is cancel safe, so use [`tokio::time::timeout`] to limit it. After an error, you
    /// can call it again. It then skips an item that did not deserialize.
    pub async fn next(&mut self) -> Result<Option<StreamEvent<T>>, StreamError>
    where
        T: DeserializeOwned,
    {
        loop {
            while let Some(event) = self.events.pop_front() {
                if let Some(event) = decode(event)? {
                    return Ok(Some(event));
                }
            }
            if self.has_ended {
                return Ok(None);
            }
            let page =
                self.project.call_through_outages(self.request.clone(), POLL_TIMEOUT).await?;
            let has_moved = page.next != self.request.after;
            (self.events, self.request.after) = (page.events.into(), page.next);
            self.has_ended = page.ended;
            if self.events.is_empty() && !has_moved && !self.has_ended {
                // A node that is draining ends each wait at once.
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

impl<T> fmt::Debug for TaskStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskStream").field("task", &self.request.task).finish_non_exhaustive()
    }
}

/// The reason why [`TaskStream::next`] has no event.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StreamError {
    /// An item does not deserialize as the stream's type.
    Mismatch(String),
    /// The cluster rejected the request, or has never been reached.
    Request(Error),
}

impl From<Error> for StreamError {
    fn from(error: Error) -> StreamError {
        StreamError::Request(error)
    }
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamError::Mismatch(why) => f.write_str(why),
            StreamError::Request(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for StreamError {}

/// The future that [`TaskHandle::stream_url`](super::TaskHandle::stream_url) returns, with its
/// options.
#[must_use = "no URL is created unless this is awaited"]
#[derive(Debug)]
pub struct StreamUrl {
    project: Project,
    request: latest::CreateStreamUrlRequest,
    base_url: Option<String>,
}

impl StreamUrl {
    pub(super) fn new(project: &Project, task: &str) -> StreamUrl {
        let request = latest::CreateStreamUrlRequest::default().with_project(project.id());
        StreamUrl { project: project.clone(), request: request.with_task(task), base_url: None }
    }

    /// Sets how long the URL is valid, from 1 second to 24 hours. The default is 15 minutes.
    pub fn ttl(self, ttl: Duration) -> StreamUrl {
        StreamUrl { request: self.request.with_ttl_ms(milliseconds(ttl)), ..self }
    }

    /// Includes the events of the job's children. The token must be allowed to read every task of
    /// the project.
    pub fn children(self) -> StreamUrl {
        StreamUrl { request: self.request.with_children(true), ..self }
    }

    /// Sets the address at which browsers reach the cluster, such as `https://jobs.example.com`.
    /// The default is the address that the client uses.
    pub fn base_url(self, url: impl Into<String>) -> StreamUrl {
        StreamUrl { base_url: Some(url.into()), ..self }
    }
}

impl IntoFuture for StreamUrl {
    type Output = Result<String, Error>;
    type IntoFuture = BoxFuture<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let StreamUrl { project, request, base_url } = self;
        Box::pin(async move {
            let path = project.call(request).await?.path;
            let base_url = base_url.unwrap_or_else(|| project.client().0.endpoint());
            Ok(format!("{}{path}", base_url.trim_end_matches('/')))
        })
    }
}
