//! A call with its options, and the request that submits calls.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bessemer_client_core::milliseconds;

use super::project::refused;
use super::{Priority, Project, TaskHandle};
use crate::{Error, Outcome, latest};

/// A call of a task that returns `R`, from [`Task::call`](super::Task::call).
#[must_use = "a call does nothing until it is submitted"]
pub struct Call<R> {
    task: latest::NewTask,
    /// The first mistake in the arguments or options. `submit` reports it.
    error: Option<String>,
    idempotency_key: String,
    result: PhantomData<fn() -> R>,
}

impl<R> Call<R> {
    pub(super) fn new(
        name: &str,
        payload: serde_json::Result<String>,
        is_checked: bool,
    ) -> Call<R> {
        let task = latest::NewTask::default().with_code(name).with_checked_arguments(is_checked);
        let (task, error) = match payload {
            Ok(payload) => (task.with_payload(payload), None),
            Err(error) => (task, Some(format!("The arguments of {name} are not JSON: {error}"))),
        };
        Call { task, error, idempotency_key: String::new(), result: PhantomData }
    }

    /// Starts the task no earlier than after `delay`, which is at most 366 days.
    pub fn delay(mut self, delay: Duration) -> Call<R> {
        self.task.delay_ms = milliseconds(delay);
        self
    }

    /// Cancels the task if it has not started this long after the submit.
    pub fn expires(mut self, after: Duration) -> Call<R> {
        self.task.expires_ms = Some(milliseconds(after));
        self
    }

    /// Sets the key for per-key limits and fair turns, such as a customer's id. Inside a task, the
    /// default is that task's key, but without per-key limits.
    pub fn key(mut self, key: impl ToString) -> Call<R> {
        self.task.key = key.to_string();
        self
    }

    /// Returns the function's unfinished task with this value, if there is one, instead of
    /// creating a task.
    pub fn unique(mut self, value: impl ToString) -> Call<R> {
        self.task.unique = value.to_string();
        self
    }

    /// With [`unique`](Call::unique), updates the waiting task, or creates a successor of the
    /// running one.
    pub fn replace(mut self) -> Call<R> {
        self.task.replace = true;
        self
    }

    /// With [`unique`](Call::unique), lets the job with the highest number win, such as that of the
    /// newest upload. It cannot be combined with `replace` or `once`.
    ///
    /// A higher number than the value has had cancels the older job and its children, also while it
    /// runs or is suspended. The new job starts once the older one has stopped. A job with a lower
    /// number is cancelled at once, and the same number returns the newest job, even after its end.
    pub fn supersede(mut self, number: u64) -> Call<R> {
        self.task.supersede = Some(number);
        self
    }

    /// Counts each start as `amount`, from 1 to 1,000,000,000, under the function's highest rate.
    /// That rate may be its own or that of a shared limit.
    pub fn cost(mut self, amount: u32) -> Call<R> {
        self.task.cost = Some(amount);
        self
    }

    /// Works like [`cost`](Call::cost), for the rate of one shared limit. Call it once for each
    /// limit. It has no effect unless the function has that limit, in its definition or in the manifest.
    pub fn limit_cost(mut self, limit: &str, amount: u32) -> Call<R> {
        self.task.limit_costs.insert(limit.to_owned(), amount);
        self
    }

    /// Limits how long after its creation [`replace`](Call::replace) can postpone a task.
    pub fn delay_max(mut self, delay: Duration) -> Call<R> {
        self.task.delay_max_ms = Some(milliseconds(delay));
        self
    }

    /// Returns the function's retained task with this value, even if it has ended, instead of
    /// creating a task.
    pub fn once(mut self, value: impl ToString) -> Call<R> {
        self.task.once = value.to_string();
        self
    }

    /// Sets a name by which the task can be found later. A later submit takes the name over.
    pub fn reference(mut self, name: impl ToString) -> Call<R> {
        self.task.reference = name.to_string();
        self
    }

    /// Sets a text by which task lists can be filtered.
    pub fn label(mut self, label: impl Into<String>) -> Call<R> {
        self.task.label = label.into();
        self
    }

    /// Overrides the function's priority.
    pub fn priority(mut self, priority: Priority) -> Call<R> {
        self.task.set_priority(match priority {
            Priority::Low => latest::Priority::Low,
            Priority::Medium => latest::Priority::Medium,
            Priority::High => latest::Priority::High,
        });
        self
    }

    /// Overrides the function's pool.
    pub fn pool(mut self, name: impl Into<String>) -> Call<R> {
        self.task.pool = name.into();
        self
    }

    /// Overrides the function's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Call<R> {
        self.task.timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Has no effect of its own, because every task waits for its function.
    #[doc(hidden)]
    pub fn accept_unknown(mut self) -> Call<R> {
        self.task.accept_unknown = true;
        self
    }

    /// Sets the W3C trace context to continue. Inside a task, the default is that task's.
    pub fn traceparent(mut self, traceparent: impl Into<String>) -> Call<R> {
        self.task.traceparent = traceparent.into();
        self
    }

    /// For 24 hours, the same submit with this key returns the first task. The default is a
    /// generated key, which covers only the client's own retries.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Call<R> {
        self.idempotency_key = key.into();
        self
    }

    /// Creates the task, and returns when it is committed. If no worker has registered the function
    /// yet, the task waits up to 7 days for it.
    ///
    /// If the arguments cannot be serialized as JSON, it fails with the code `RequestMalformed`.
    pub async fn submit(self, project: &Project) -> Result<TaskHandle<R>, Error> {
        let mut handles = project.submit_all([self]).await?;
        Ok(handles.pop().expect("submit_all returns one handle for each call"))
    }
}

impl<R> fmt::Debug for Call<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("name", &self.task.code).finish_non_exhaustive()
    }
}

impl Project {
    /// Submits up to 1,000 calls atomically, and returns their handles in the same order.
    ///
    /// The request has one idempotency key, so only the first call may set it.
    pub async fn submit_all<R>(
        &self,
        calls: impl IntoIterator<Item = Call<R>>,
    ) -> Result<Vec<TaskHandle<R>>, Error> {
        let request = self.submit_request(calls)?;
        let count = request.tasks.len();
        if count == 0 {
            return Ok(Vec::new());
        }
        let response = self.submit_or_wait(request).await?;
        if response.ids.len() != count {
            let detail = format!("The response has {} ids for {count} tasks", response.ids.len());
            return Err(Error {
                code: "AnswerMalformed".into(),
                detail,
                outcome: Outcome::Unknown,
            });
        }
        let existed = response.existed.into_iter().chain(std::iter::repeat(false));
        let handles = response.ids.into_iter().zip(existed);
        Ok(handles.map(|(id, existed)| TaskHandle::new(self, id, existed)).collect())
    }

    /// `accept_unknown` is part of what an idempotency key identifies. It is sent only after a
    /// refusal, so that a repeat finds the first submit whether or not that had to wait.
    async fn submit_or_wait(
        &self,
        mut request: latest::SubmitTasksRequest,
    ) -> Result<latest::SubmitTasksResponse, Error> {
        match self.call(request.clone()).await {
            Err(error) if matches!(&*error.code, "CodeMissing" | "RetryKeyMismatch") => {
                request.tasks.iter_mut().for_each(|task| task.accept_unknown = true);
                self.call(request).await
            }
            outcome => outcome,
        }
    }

    fn submit_request<R>(
        &self,
        calls: impl IntoIterator<Item = Call<R>>,
    ) -> Result<latest::SubmitTasksRequest, Error> {
        let mut request = latest::SubmitTasksRequest::default().with_project(self.id());
        for Call { mut task, error, idempotency_key, .. } in calls {
            if let Some(detail) = error {
                return Err(refused("RequestMalformed", detail));
            }
            if request.tasks.is_empty() {
                request.idempotency_key = idempotency_key;
            } else if !idempotency_key.is_empty() {
                let detail = "Only the first call of submit_all may have an idempotency key";
                return Err(refused("RequestMalformed", detail));
            }
            if task.traceparent.is_empty() {
                task.traceparent = self.traceparent().to_owned();
            }
            request.tasks.push(task);
        }
        Ok(request)
    }
}
