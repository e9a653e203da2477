//! The hooks `on_failure` and `on_cancel`: functions that get a job's error and its arguments.
//!
//! Invariant: a hook is a function of its own, named `JOB.on_failure` or `JOB.on_cancel`, and the
//! settings of its job name it. The cluster creates its task, so it also covers a lost job.

use std::convert::identity;
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::handle::write_ending;
use super::router::{Handler, SingleFunction, invalid_arguments};
use super::{Context, Failure, Router, Task, payload};
use crate::latest::TaskState;

/// The variable in which the cluster tells a hook how its job has ended.
pub(super) const ENDED_VARIABLE: &str = "BESSEMER_ENDED";
pub(super) const ON_FAILURE: &str = "on_failure";
pub(super) const ON_CANCEL: &str = "on_cancel";
/// The settings that a hook needs to run where its job runs.
const INHERITED: [&str; 3] = ["pool", "allow", "secrets"];

/// How a job has ended without a result. The hooks of a [`Router`] get it.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct TaskFailed {
    /// The id of the job's last try.
    pub task_id: String,
    /// The name under which the job was submitted, which may be an alias.
    pub function: String,
    /// It is `Error`, `TimedOut` or `Cancelled`.
    pub state: TaskState,
    /// The [kind](Failure::kind) of the function's failure. It is empty if the function returned
    /// none, for example after a timeout.
    pub kind: String,
    /// The message of the last try, which may be empty.
    pub message: String,
    /// Whether a newer job has [superseded](super::Call::supersede) this one, or its parent.
    pub superseded: bool,
}

impl TaskFailed {
    fn parse(variable: &str) -> Option<TaskFailed> {
        let ended: Value = serde_json::from_str(variable).ok()?;
        let text = |key: &str| ended[key].as_str().unwrap_or_default().to_owned();
        let state = match ended["state"].as_str()? {
            "timed_out" => TaskState::TimedOut,
            "cancelled" => TaskState::Cancelled,
            _ => TaskState::Error,
        };
        Some(TaskFailed {
            task_id: text("task"),
            function: text("function"),
            state,
            kind: text("type"),
            message: text("message"),
            superseded: ended["superseded"] == true,
        })
    }
}

impl fmt::Display for TaskFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_ending(f, &self.task_id, &self.function, self.state, &self.message)
    }
}

impl std::error::Error for TaskFailed {}

impl<S: Clone + Send + Sync + 'static> Router<S> {
    /// Adds the hook that runs when the last try of a job of `task` has failed, timed out or been
    /// lost. It gets the error and the job's arguments, or one item of a batch.
    ///
    /// The hook is a function named `NAME.on_failure`, whose task is created exactly once for each
    /// such job. It inherits the job's key and label, and the settings `pool`, `allow` and
    /// `secrets`. It has no retries, unless [`on_failure_with`](Router::on_failure_with) sets them.
    ///
    /// ```
    /// use bessemer_client::tasks::{Context, Failure, Router, Task, TaskFailed};
    ///
    /// const INGEST: Task<u64> = Task::new("ingest").retries(3);
    ///
    /// async fn mark_failed(cx: Context, error: TaskFailed, upload: u64) -> Result<(), Failure> {
    ///     cx.log(format_args!("Upload {upload} is not searchable: {error}"));
    ///     Ok(())
    /// }
    ///
    /// let router: Router = Router::new()
    ///     .task(INGEST, async |_, _| Err("the parser is down".into()))
    ///     .on_failure(INGEST, mark_failed);
    /// ```
    ///
    /// # Panics
    ///
    /// It panics if the router does not have `task` yet, or already has this hook for it.
    #[track_caller]
    pub fn on_failure<A, R, K, F, Fut>(self, task: Task<A, R, K>, hook: F) -> Router<S>
    where
        A: DeserializeOwned,
        F: Fn(Context<S>, TaskFailed, A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.on_failure_with(task, identity, hook)
    }

    /// Works like [`on_failure`](Router::on_failure), and gives the hook its own settings, as in
    /// `|hook| hook.retries(5)`.
    #[track_caller]
    pub fn on_failure_with<A, R, K, F, Fut>(
        self,
        task: Task<A, R, K>,
        settings: impl FnOnce(Task<A>) -> Task<A>,
        hook: F,
    ) -> Router<S>
    where
        A: DeserializeOwned,
        F: Fn(Context<S>, TaskFailed, A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.hook(ON_FAILURE, settings(Task::new(task.name())), erase(task, hook))
    }

    /// Works like [`on_failure`](Router::on_failure), for a job that is cancelled, is superseded or
    /// expires. The hook does not run for a job that is deleted.
    #[track_caller]
    pub fn on_cancel<A, R, K, F, Fut>(self, task: Task<A, R, K>, hook: F) -> Router<S>
    where
        A: DeserializeOwned,
        F: Fn(Context<S>, TaskFailed, A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.on_cancel_with(task, identity, hook)
    }

    /// Works like [`on_cancel`](Router::on_cancel), and gives the hook its own settings, as in
    /// `|hook| hook.retries(5)`.
    #[track_caller]
    pub fn on_cancel_with<A, R, K, F, Fut>(
        self,
        task: Task<A, R, K>,
        settings: impl FnOnce(Task<A>) -> Task<A>,
        hook: F,
    ) -> Router<S>
    where
        A: DeserializeOwned,
        F: Fn(Context<S>, TaskFailed, A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.hook(ON_CANCEL, settings(Task::new(task.name())), erase(task, hook))
    }

    /// `own` has the name of the job, and the settings of the hook.
    #[track_caller]
    fn hook<A>(mut self, kind: &str, own: Task<A>, function: SingleFunction<S>) -> Router<S> {
        let (job, mut settings) = (own.name(), own.settings());
        let name = hook_name(job, kind);
        let Some(job_settings) = self.settings_mut(job) else {
            panic!("The router has no task named {job:?}. Add the task before its {kind}");
        };
        job_settings[kind] = format!("code:{name}").into();
        for key in INHERITED {
            if let Some(value) = job_settings.get(key) {
                settings.entry(key).or_insert_with(|| value.clone());
            }
        }
        if let Some(aliases) = job_settings["aliases"].as_array() {
            let derived = aliases.iter().filter_map(|it| Some(hook_name(it.as_str()?, kind)));
            let own = settings.get("aliases").and_then(Value::as_array).into_iter().flatten();
            let all: Vec<Value> = derived.map(Value::from).chain(own.cloned()).collect();
            settings.insert("aliases".to_owned(), json!(all));
        }
        self.route(name, settings, Handler::Single(function))
    }
}

pub(super) fn hook_name(job: &str, kind: &str) -> String {
    format!("{job}.{kind}")
}

/// Erases the types of `hook`, whose arguments are decoded as those of `task` are.
fn erase<S, A, R, K, F, Fut>(task: Task<A, R, K>, hook: F) -> SingleFunction<S>
where
    A: DeserializeOwned,
    F: Fn(Context<S>, TaskFailed, A) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let (job, is_batch) = (task.name(), task.batch_size().is_some());
    Arc::new(move |context, input| {
        let call = ended_job(&context, job).and_then(|error| {
            let arguments = payload::decode_for(is_batch, input);
            Ok(hook(context, error, arguments.map_err(|why| invalid_arguments(job, &why))?))
        });
        Box::pin(async move { call?.await.map(|()| Value::Null.to_string()) })
    })
}

fn ended_job<S>(context: &Context<S>, job: &str) -> Result<TaskFailed, Failure> {
    context.variable(ENDED_VARIABLE).and_then(TaskFailed::parse).ok_or_else(|| {
        let hook = &context.attempt.function;
        let why = format!("{hook} runs only when a job of {job} ends. Do not submit it");
        Failure::fatal("InvalidArguments", why)
    })
}
