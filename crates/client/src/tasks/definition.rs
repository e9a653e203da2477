//! The definition of a task: its name, the types of its arguments and result, and its settings.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::payload::{self, Input};
use super::{Call, Project, TaskHandle};
use crate::Error;

/// A function that runs as a task, takes the arguments `A`, and returns `R`.
///
/// Define it as a constant, in a module or crate that the submitter and the server share. The
/// settings take effect when a worker registers a program that [serves](super::serve) the task, and
/// that worker checks their ranges. The manifest's `[functions.NAME]` table overrides them.
///
/// Other languages see `A` as a list of positional arguments. `()` is no argument, a tuple or an
/// array has one argument for each element, and any other type is one argument. Arguments and
/// results travel as JSON, and each may have 1 MiB.
///
/// - A caller may leave out arguments at the end if their type is an `Option`.
/// - Keyword arguments become the fields of the only argument. They cannot be mixed with positional
///   arguments.
/// - If the arguments do not deserialize, the function is not called. A job that has saved steps,
///   or whose submitter has checked its arguments as [`Task::new`] does, waits for another worker.
///   Any other job fails without a retry. The message names the part that is wrong, as in
///   `InvalidArguments: pair: [1]: invalid type: string "two", expected i64`.
/// - A value from the typed codec of the other SDKs arrives in its JSON form. For example, a date
///   is an ISO 8601 string, and bytes are a base64 string.
/// - A payload that does not come from an SDK is the only argument, and a function without
///   arguments ignores it. Text that is not JSON is a string, and binary data deserializes as
///   `Vec<u8>`.
/// - A queue trigger calls the function once for each message, with the message's body as the only
///   argument. In a batch, a failure affects only its own message.
/// - The callback of a task group gets the group's summary as its only argument, and not the
///   members' results.
///
/// `K` says whether the function runs one job at a time, or is a [`BatchTask`].
pub struct Task<A, R = (), K = Single> {
    name: &'static str,
    settings: Settings,
    /// It is set exactly if `K` is [`Batch`].
    batch: Option<BatchSettings>,
    /// Whether the types and settings only describe a function that is defined elsewhere.
    is_remote: bool,
    types: PhantomData<fn(A, K) -> R>,
}

/// A task whose function gets a list of items of the type `I`, and returns an `R` for each.
///
/// Each submit takes one item, and is a job with its own id, result, retries and cancellation. The
/// cluster passes waiting items with the same [key](Call::key) to one call. Concurrency limits and
/// rates count calls. A queue trigger passes the bodies of its messages.
///
/// ```
/// use std::time::Duration;
/// use bessemer_client::tasks::{BatchResult, BatchTask, Context, Failure, Router, Task};
///
/// const MEASURE: BatchTask<String, usize> =
///     Task::new("measure").batch(50).batch_wait(Duration::from_secs(2));
///
/// async fn measure(_: Context, texts: Vec<String>) -> BatchResult<usize> {
///     let one = |text: &String| match text.len() {
///         0 => Err(Failure::permanent("the text is empty")),
///         length => Ok(length),
///     };
///     Ok(texts.iter().map(one).collect())
/// }
///
/// let router: Router = Router::new().batch(MEASURE, measure);
/// ```
///
/// - An item is always one argument, even if `I` is a tuple.
/// - An item that does not deserialize waits or fails as a [`Task`] does, and the function runs
///   without it.
/// - A list of the wrong length fails all items without a retry.
/// - [`Context::items`](super::Context::items) describes each item. The context's other methods,
///   the log and the progress are those of the first task. Steps, waits and `emit` fail.
pub type BatchTask<I, R = ()> = Task<I, R, Batch>;

/// Marks a [`Task`] whose function runs one job in each call.
#[derive(Debug)]
pub enum Single {}

/// Marks a [`BatchTask`].
#[derive(Debug)]
pub enum Batch {}

#[derive(Clone, Copy)]
struct BatchSettings {
    size: u32,
    wait: Option<Duration>,
}

impl<A, R> Task<A, R> {
    /// Defines a task with the default settings. Its name must be unique in the project.
    ///
    /// The compiler checks its calls against the function. So if their arguments do not fit on a
    /// worker, that worker runs another release, and the job waits for one that fits.
    pub const fn new(name: &'static str) -> Task<A, R> {
        Task { name, settings: Settings::NONE, batch: None, is_remote: false, types: PhantomData }
    }

    /// Describes a function that is defined elsewhere, for example in another language. Nothing
    /// checks `A` against that function, so a job whose arguments do not fit fails at once.
    pub const fn remote(name: &'static str) -> Task<A, R> {
        Task { is_remote: true, ..Task::new(name) }
    }

    /// Runs up to `size` jobs in one call of the function, from 1 to 1,000.
    #[must_use]
    pub const fn batch(self, size: u32) -> BatchTask<A, R> {
        let batch = Some(BatchSettings { size, wait: None });
        let Task { name, settings, is_remote, .. } = self;
        Task { name, settings, batch, is_remote, types: PhantomData }
    }
}

impl<I, R> BatchTask<I, R> {
    /// Starts a batch that is not full once its oldest item has waited this long, which is at most
    /// 1 hour. The default is 1 second.
    #[must_use]
    pub const fn batch_wait(mut self, wait: Duration) -> BatchTask<I, R> {
        if let Some(batch) = &mut self.batch {
            batch.wait = Some(wait);
        }
        self
    }
}

impl<A, R, K> Task<A, R, K> {
    /// Returns the name under which the task is registered.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns a handle for a task that was submitted earlier, possibly by another program.
    pub fn handle(&self, project: &Project, id: impl Into<String>) -> TaskHandle<R> {
        TaskHandle::new(project, id.into(), true)
    }

    pub(super) fn batch_size(&self) -> Option<u32> {
        self.batch.map(|batch| batch.size)
    }

    pub(super) fn retry_count(&self) -> Option<u32> {
        self.settings.retries.map(|(count,)| count)
    }

    fn limit_names(&self) -> Vec<&'static str> {
        let several = self.settings.limits.map_or(&[][..], |(names,)| names);
        let one = self.settings.limit.map(|(name,)| name).filter(|name| !several.contains(name));
        one.into_iter().chain(several.iter().copied()).collect()
    }
}

impl<A: Serialize + DeserializeOwned, R, K> Task<A, R, K> {
    /// Prepares a call, which can be given options before it is submitted.
    pub fn call(&self, arguments: A) -> Call<R> {
        let payload = self.payload(&arguments);
        let is_checked = !self.is_remote && payload.as_ref().is_ok_and(|json| self.accepts(json));
        Call::new(self.name, payload, is_checked)
    }

    /// Some values do not survive JSON, such as NaN. Their job would wait for a worker forever.
    fn accepts(&self, json: &str) -> bool {
        let input = Input::Payload(payload::parse(json.as_bytes()));
        payload::decode_for::<A>(self.batch.is_some(), input).is_ok()
    }

    /// Submits a call without options, and returns when the task is committed.
    pub async fn submit(&self, project: &Project, arguments: A) -> Result<TaskHandle<R>, Error> {
        self.call(arguments).submit(project).await
    }

    pub(super) fn payload(&self, arguments: &A) -> serde_json::Result<String> {
        match self.batch {
            Some(_) => payload::encode_item(arguments),
            None => payload::encode_arguments(arguments),
        }
    }
}

/// Declares the storage, the builder method and the manifest key of each setting at once.
macro_rules! settings {
    ($($(#[$doc:meta])* $key:ident($($name:ident: $type:ty),+) => $json:expr;)+) => {
        #[derive(Clone, Copy)]
        struct Settings {
            $($key: Option<($($type,)+)>,)+
        }

        impl Settings {
            const NONE: Settings = Settings { $($key: None,)+ };
        }

        impl<A, R, K> Task<A, R, K> {
            $(
                $(#[$doc])*
                #[must_use]
                pub const fn $key(mut self, $($name: $type),+) -> Task<A, R, K> {
                    self.settings.$key = Some(($($name,)+));
                    self
                }
            )+

            /// Returns the settings with the keys and values of the manifest.
            pub(super) fn settings(&self) -> Map<String, Value> {
                let mut table = Map::new();
                $(if let Some(($($name,)+)) = self.settings.$key {
                    table.insert(stringify!($key).to_owned(), Value::from($json));
                })+
                // The manifest has one key for a name and for a list of names.
                if table.remove("limits").is_some() && !self.limit_names().is_empty() {
                    table.insert("limit".to_owned(), self.limit_names().into());
                }
                if let Some(BatchSettings { size, wait }) = self.batch {
                    table.insert("batch".to_owned(), size.into());
                    table.extend(wait.map(|it| ("batch_wait".to_owned(), it.as_secs_f64().into())));
                }
                table
            }
        }
    };
}

settings! {
    /// Retries a failed task up to `count` times, from 0 to 100. By default, only
    /// [`Failure::retry_after`](super::Failure::retry_after) causes a retry. Without `retry_delay`,
    /// the retries back off from 1 second to 10 minutes.
    retries(count: u32) => count;
    /// Sets the delay before a retry. Without `retry_delay_max`, the delay is fixed.
    retry_delay(delay: Duration) => delay.as_secs_f64();
    /// Doubles the delay with each retry, up to `delay`.
    retry_delay_max(delay: Duration) => delay.as_secs_f64();
    /// Limits the run time of an attempt. The default is the project's maximum, which is initially
    /// 24 hours.
    timeout(timeout: Duration) => timeout.as_secs_f64();
    /// Sets the priority of the calls that specify none. The default is low.
    priority(priority: Priority) => priority.word();
    /// Sets the pool whose workers run the tasks. The default is the pool `default`.
    pool(name: &'static str) => name;
    /// Limits how many of these tasks run at once in the whole cluster.
    max_concurrency(count: u32) => count;
    /// Limits how many tasks with the same [key](Call::key) run at once.
    key_concurrency(count: u32) => count;
    /// Starts at most `count` tasks in each `period`, which is 1 second to 1 day in whole seconds.
    rate(count: u32, period: Duration) => rate_text(count, period);
    /// Sets how many tasks may start at once under `rate`. The default is the starts of a tenth of
    /// a second.
    burst(count: u32) => count;
    /// Works like `rate`, for the tasks with the same [key](Call::key).
    key_rate(count: u32, period: Duration) => rate_text(count, period);
    /// Works like `burst`, for `key_rate`.
    key_burst(count: u32) => count;
    /// Counts the tasks towards a shared limit, which the manifest or `bessemer limit set` creates.
    limit(name: &'static str) => name;
    /// Counts the tasks towards several shared limits, besides that of `limit`. A task can have 4,
    /// and takes them together or not at all.
    limits(names: &'static [&'static str]) => names;
    /// Refuses submits while this many tasks are unfinished.
    max_unfinished(count: u32) => count;
    /// Keeps completed and cancelled tasks for 1 minute to 90 days. The default is 7 days.
    keep_successes(age: Duration) => age.as_secs_f64();
    /// Works like `keep_successes`, for jobs that failed or timed out. The default is 90 days.
    keep_failures(age: Duration) => age.as_secs_f64();
    /// Sets how many of these tasks one process runs at once, from 1 to 1,000. With 1, a task has
    /// the process to itself. The default is [`Serve::concurrency`](super::Serve::concurrency).
    instance_concurrency(count: u32) => count;
    /// Names the secrets that the task reads with [`Context::variable`](super::Context::variable).
    secrets(names: &'static [&'static str]) => names;
    /// Adds permissions to the task's token, such as `post:results`.
    allow(permissions: &'static [&'static str]) => permissions;
    /// Lists up to 8 former names of the function. It also runs the jobs that have those names, and
    /// shares their `unique`, `once` and `supersede` values.
    aliases(names: &'static [&'static str]) => names;
    /// Names a function that is told of timeouts, crashes, losses, cancellations and expiries.
    on_abort(function: &'static str) => function;
    /// With `true`, a task that is lost after its start fails instead of running again.
    at_most_once(is_enabled: bool) => is_enabled;
    /// Sets how long a task keeps running while its worker cannot reach the cluster. The task of a
    /// dead worker also runs again that much later.
    disconnect_grace(grace: Duration) => grace.as_secs_f64();
}

/// A fraction of a second is kept, so that the worker rejects it instead of applying another rate.
fn rate_text(count: u32, period: Duration) -> String {
    format!("{count}/{}s", period.as_secs_f64())
}

// A derived implementation would require `A` and `R` to implement the trait too.
impl<A, R, K> Clone for Task<A, R, K> {
    fn clone(&self) -> Task<A, R, K> {
        *self
    }
}

impl<A, R, K> Copy for Task<A, R, K> {}

impl<A, R, K> fmt::Debug for Task<A, R, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = self.settings();
        f.debug_struct("Task").field("name", &self.name).field("settings", &settings).finish()
    }
}

/// Among a project's waiting tasks, those with a higher priority start first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Priority {
    Low,
    Medium,
    High,
}

impl Priority {
    fn word(self) -> &'static str {
        match self {
            Priority::Low => "low",
            Priority::Medium => "medium",
            Priority::High => "high",
        }
    }
}
