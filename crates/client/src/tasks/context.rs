//! What a task's function knows about its attempt, and can do with it. Steps are in `steps.rs`,
//! and `emit` is in `emit.rs`.

use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, panic};

use super::attempt::{Attempt, CURRENT};
use super::mask::masked;
use super::steps::{in_step, running_step};
use super::{BatchItem, Failure, Project, truncated};
use crate::{Error, latest};

const PROGRESS_BYTES_MAX: usize = 1024;
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// The first argument of a task's function: one attempt, and the application's state `S`.
///
/// If the task is cancelled or times out, its future is dropped at the point where it is waiting.
/// Futures and threads that the function has spawned by itself keep running, so use a
/// [`JoinSet`](tokio::task::JoinSet) and [`Context::blocking`].
#[derive(Clone)]
pub struct Context<S = ()> {
    pub(super) attempt: Arc<Attempt>,
    /// It is set if the function was called for a queue's message.
    pub(super) delivery: Option<Delivery>,
    /// It is set if the function runs a batch.
    pub(super) items: Option<Arc<[BatchItem]>>,
    pub(super) state: S,
}

#[derive(Clone)]
pub(super) struct Delivery {
    pub message_id: String,
    pub retry: u32,
}

impl<S> Context<S> {
    /// Returns what was given to [`Router::with_state`](super::Router::with_state).
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns the task's id. A retry is a new task, with another id.
    pub fn task_id(&self) -> &str {
        self.attempt.task_id()
    }

    /// Returns an id that is the same in every retry of a task, and in every delivery of a message.
    pub fn original_id(&self) -> &str {
        match &self.delivery {
            Some(delivery) => &delivery.message_id,
            None => self.variable("TASK_ORIGINAL_ID").unwrap_or(self.task_id()),
        }
    }

    /// Returns 1, or more after a lost worker or a wait. A retry starts at 1 again.
    pub fn attempt(&self) -> u32 {
        self.number("TASK_ATTEMPT").unwrap_or(1)
    }

    /// Returns the number of earlier tries, or of earlier deliveries of a message.
    pub fn retry(&self) -> u32 {
        match &self.delivery {
            Some(delivery) => delivery.retry,
            None => self.number("TASK_RETRY").unwrap_or(0),
        }
    }

    /// Returns the number of retries that remain. It is `None` for a message.
    pub fn retries_left(&self) -> Option<u32> {
        self.number("TASK_RETRIES_LEFT").filter(|_| self.delivery.is_none())
    }

    /// Returns the key that the task was given, or has inherited from the task that started it.
    pub fn key(&self) -> Option<&str> {
        self.variable("TASK_KEY")
    }

    /// Returns the time at which the attempt times out.
    pub fn deadline(&self) -> SystemTime {
        self.attempt.deadline
    }

    /// Returns one of the task's variables, which include its function's `env` and `secrets`. They
    /// are not in the environment, because a program with threads cannot change that safely.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.attempt.variable(name)
    }

    /// Returns the project with the attempt's own token, which stops working when the attempt ends.
    /// Tasks that you submit through it continue this task's trace.
    ///
    /// It fails if the environment names no cluster: see [`Project::from_env`].
    pub fn project(&self) -> Result<&Project, Error> {
        self.attempt.project()
    }

    /// Adds a line to the task's log. It works from any thread, until the attempt ends.
    pub fn log(&self, line: impl fmt::Display) {
        self.attempt.log(format!("{line}\n").as_bytes());
    }

    /// Reports progress, clamped to 100 percent and 1 KiB of text, with secrets masked. A failure
    /// is only logged. Readers of the job's stream see it after the items that were emitted before.
    pub async fn progress(&self, percent: u32, message: &str) {
        // In an outage, the function continues, and the items keep waiting.
        let _ = tokio::time::timeout(PROGRESS_TIMEOUT, self.attempt.emitter.flush()).await;
        if let Some(store) = &self.attempt.eager {
            return store.progress(percent.min(100), truncated(message, PROGRESS_BYTES_MAX));
        }
        let report = async {
            let project = self.project()?;
            // A secret that the limit cuts could not be recognized afterwards.
            let message = masked(message).await;
            let request = latest::SetProgressRequest::default()
                .with_project(project.id())
                .with_task(self.task_id())
                .with_percent(percent.min(100))
                .with_message(truncated(&message, PROGRESS_BYTES_MAX));
            project.client().0.with_timeout(PROGRESS_TIMEOUT).call(request).await
        };
        if let Err(error) = report.await {
            self.log(format_args!("Cannot report progress: {error}"));
        }
    }

    /// Pauses the starts under the task's shared limit, or else those of its function, because
    /// another service has refused a request for its rate limit.
    ///
    /// Return the result as the function's error. The task then runs again after `delay`, which uses
    /// no retry and does not count as a failure. The pause lasts an hour at most, and a failure to
    /// set it is only logged.
    pub async fn back_off(&self, delay: Duration) -> Failure {
        if self.attempt.eager.is_some() {
            return Failure::throttled(delay);
        }
        let pause = async {
            let project = self.project()?;
            let request = latest::BackOffRequest::default()
                .with_project(project.id())
                .with_task(self.task_id())
                .with_duration_ms(delay.min(PAUSE_MAX).as_millis().max(1) as u64);
            project.client().0.with_timeout(PROGRESS_TIMEOUT).call(request).await
        };
        if let Err(error) = pause.await {
            self.log(format_args!("Cannot pause the task's limit: {error}"));
        }
        Failure::throttled(delay)
    }

    /// Runs blocking or CPU-bound code on a thread, and returns its value.
    ///
    /// A thread cannot be interrupted, so the attempt does not end before `work` has returned, and
    /// a retry never overlaps with it. Long work should check [`Context::is_stopping`], because the
    /// worker replaces a process that does not stop a task within 2 seconds.
    pub async fn blocking<T, F>(&self, work: F) -> T
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (attempt, running) = (self.attempt.clone(), self.attempt.threads.subscribe());
        let step = running_step();
        let thread = tokio::task::spawn_blocking(move || {
            let _running = running;
            CURRENT.sync_scope(attempt, || in_step(step, work))
        });
        match thread.await.map_err(|error| error.try_into_panic()) {
            Ok(value) => value,
            Err(Ok(payload)) => panic::resume_unwind(payload),
            // The runtime is shutting down, and is about to drop this future too.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    /// Returns whether the attempt is ending, for example after a cancellation or a timeout.
    pub fn is_stopping(&self) -> bool {
        self.attempt.stop.borrow().is_some()
    }

    fn number(&self, name: &str) -> Option<u32> {
        self.variable(name)?.parse().ok()
    }
}

// The variables are left out, because they include secrets.
impl<S> fmt::Debug for Context<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("task_id", &self.task_id()).finish_non_exhaustive()
    }
}
