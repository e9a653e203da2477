//! Durable steps and waits. Each attempt runs the function from the top, with the saved outcomes.
//!
//! The journal has the same names, values and keys as that of the Python and Node SDKs.
//! Invariant: no step is running while a wait begins, because the cluster refuses to save a step
//! once the attempt has an open wait.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use bessemer_client_core::milliseconds;
use bessemer_wire_core::operation::Unary;
use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{OnceCell, RwLock};
use tokio::time::Instant;

use super::attempt::Stop;
use super::saved_steps::{ROUND_TIMEOUT, SavedStep, SavedSteps};
use super::{Context, Failure, lock, payload};
use crate::latest::{self, Step, StepKind, StepState};

// These limits of the cluster are checked here, so that a step which cannot be saved does not run.
const STEPS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 255;
const VALUE_BYTES_MAX: usize = 1 << 20;

tokio::task_local! {
    /// The name of the step whose future is being polled.
    static RUNNING_STEP: String;
}

/// Returns the name of the step whose code is running.
pub(super) fn running_step() -> Option<String> {
    RUNNING_STEP.try_with(String::clone).ok()
}

/// Runs `work` on another thread as a part of `step`.
pub(super) fn in_step<T>(step: Option<String>, work: impl FnOnce() -> T) -> T {
    match step {
        Some(name) => RUNNING_STEP.sync_scope(name, work),
        None => work(),
    }
}

/// One attempt's view of the steps and waits of its task and that task's retries.
#[derive(Default)]
pub(super) struct Journal {
    /// It is read on first use, so that a task without steps sends no request.
    saved: OnceCell<SavedSteps>,
    names: Mutex<Names>,
    /// Steps share this lock, and a wait holds it alone.
    turn: RwLock<()>,
}

#[derive(Default)]
struct Names {
    used: HashSet<String>,
    /// The number of names in `used` that earlier attempts have not saved.
    new_count: usize,
}

/// A name that one call has reserved. Dropping it frees the name, so that a step which has failed
/// or was dropped can be tried again.
struct Claim<'a> {
    names: &'a Mutex<Names>,
    name: &'a str,
    saved: Option<&'a SavedStep>,
    is_kept: bool,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if !self.is_kept {
            let mut names = lock(self.names);
            names.used.remove(self.name);
            names.new_count -= usize::from(self.saved.is_none());
        }
    }
}

impl<S> Context<S> {
    /// Runs `work` and saves its result, or returns what an earlier attempt or try has saved.
    ///
    /// The result is always decoded from its JSON, which may have 1 MiB. All results of a job
    /// may have 32 MiB together. A failure is not saved. If the result of an earlier attempt no
    /// longer deserializes, returning the error lets the job wait for a worker that can read it.
    ///
    /// Each step of a task needs its own name. Steps may run concurrently, but not inside each
    /// other. `work` runs again if the attempt is lost before the result is saved, so pass
    /// [`Context::step_key`] to services that accept an idempotency key.
    ///
    /// A step cannot contain a wait, and neither a queue's message nor a batch can have steps. A
    /// misuse, or a result that is too large, is a permanent failure with the type `StepError`.
    /// Steps are stored as the other SDKs store them, and have the same keys.
    pub async fn step<T, F>(&self, name: &str, work: F) -> Result<T, Failure>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, Failure>>,
    {
        self.check_use("step", name)?;
        let _turn = self.attempt.journal.turn.read().await;
        let mut claim = self.claim(name, StepKind::Step).await?;
        let step = match claim.saved {
            Some(saved) => self.saved().await?.load(&self.attempt, saved).await?,
            None => {
                let started = Instant::now();
                let value = encode(name, RUNNING_STEP.scope(name.to_owned(), work).await?)?;
                self.save(name, value, milliseconds(started.elapsed())).await?
            }
        };
        claim.is_kept = true;
        let value = decode(name, payload::unpack(&value_of(&step)));
        // Another release may be able to read what an earlier attempt has saved.
        value.map_err(|why| match claim.saved {
            Some(_) => Failure::unfit("StepError", why),
            None => misuse(why),
        })
    }

    /// Returns an idempotency key of 32 hex digits for the step with this name. It is the same in
    /// every attempt and retry, until a fresh retry.
    pub async fn step_key(&self, name: &str) -> Result<String, Failure> {
        self.refuse_in_batch("StepError", "step_key")?;
        let hash = digest(&SHA256, format!("{}\n{name}", self.saved().await?.run).as_bytes());
        Ok(HEXLOWER.encode(&hash.as_ref()[..16]))
    }

    /// Suspends the task for up to 366 days, counted from when an attempt first got here.
    ///
    /// A suspended task occupies no process. Its future is dropped here, and a later attempt runs
    /// the function from the top, so put the effects before this call into steps.
    ///
    /// The wait begins only after the running steps have been saved. Do not race it against another
    /// future with `select!`.
    pub async fn sleep(&self, name: &str, duration: Duration) -> Result<(), Failure> {
        self.wait(name, StepKind::Sleep, duration).await.map(drop)
    }

    /// Suspends the task as [`Context::sleep`] does, until it has the
    /// [signal](super::TaskHandle::signal) with this name. It returns the signal's value, or `None`
    /// after `timeout`, which is at most 366 days.
    pub async fn wait_signal<T: DeserializeOwned>(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<Option<T>, Failure> {
        let step = self.wait(name, StepKind::Signal, timeout).await?;
        if step.state() == StepState::TimedOut {
            return Ok(None);
        }
        decode(name, &value_of(&step)).map(Some).map_err(misuse)
    }

    async fn wait(&self, name: &str, kind: StepKind, timeout: Duration) -> Result<Step, Failure> {
        self.check_use(if kind == StepKind::Sleep { "sleep" } else { "wait_signal" }, name)?;
        let mut claim = self.claim(name, kind).await?;
        let step = match claim.saved.filter(|saved| saved.step.state() != StepState::Open) {
            Some(saved) => self.saved().await?.load(&self.attempt, saved).await?,
            None => {
                // The other steps of a `join!` go first.
                tokio::task::yield_now().await;
                let _turn = self.attempt.journal.turn.write().await;
                self.begin_wait(name, kind, timeout).await?
            }
        };
        claim.is_kept = true;
        Ok(step)
    }

    async fn save(&self, name: &str, value: String, run_ms: u64) -> Result<Step, Failure> {
        // A saved step does not run again, so its items must be stored first.
        self.attempt.emitter.flush().await;
        if let Some(store) = &self.attempt.eager {
            return store.save_step(name, value);
        }
        let request = latest::SaveStepRequest::default().with_project(self.project()?.id());
        let request = request.with_task(self.task_id()).with_name(name).with_value(value);
        self.write(name, request.with_run_ms(run_ms)).await
    }

    async fn begin_wait(
        &self,
        name: &str,
        kind: StepKind,
        timeout: Duration,
    ) -> Result<Step, Failure> {
        self.attempt.emitter.flush().await;
        if let Some(store) = &self.attempt.eager {
            return store.wait(name, kind);
        }
        let request = latest::BeginWaitRequest::default()
            .with_project(self.project()?.id())
            .with_task(self.task_id())
            .with_name(name)
            .with_kind(kind)
            .with_timeout_ms(milliseconds(timeout));
        self.write(name, request).await
    }

    /// `call` is the name of the method that the function has called.
    fn check_use(&self, call: &str, name: &str) -> Result<(), Failure> {
        self.refuse_in_batch("StepError", call)?;
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            let name = super::truncated(name, NAME_BYTES_MAX);
            return Err(misuse(format!(
                "The name {name:?} must have 1 to {NAME_BYTES_MAX} bytes, and no control character"
            )));
        }
        if self.delivery.is_some() {
            return Err(misuse("A queue's message cannot have steps. Submit a task that has them"));
        }
        match running_step() {
            Some(outer) => {
                Err(misuse(format!("{name:?} is inside the step {outer:?}. Move it out")))
            }
            None => Ok(()),
        }
    }

    async fn saved(&self) -> Result<&SavedSteps, Failure> {
        Ok(self.attempt.journal.saved.get_or_try_init(|| SavedSteps::read(&self.attempt)).await?)
    }

    async fn claim<'a>(&'a self, name: &'a str, kind: StepKind) -> Result<Claim<'a>, Failure> {
        let steps = self.saved().await?;
        let saved = steps.get(name);
        if saved.is_some_and(|saved| saved.step.kind() != kind) {
            return Err(misuse(format!("{name:?} is saved as another kind of step. Rename it")));
        }
        let mut names = lock(&self.attempt.journal.names);
        if names.used.contains(name) {
            return Err(misuse(format!(
                "The step name {name:?} is used twice. In a loop, add the item's id to it"
            )));
        }
        if saved.is_none() && steps.count() + names.new_count >= STEPS_MAX {
            return Err(misuse(format!(
                "Step {name:?} exceeds the limit of {STEPS_MAX} steps and waits. Continue in a new \
                 task"
            )));
        }
        names.used.insert(name.to_owned());
        names.new_count += usize::from(saved.is_none());
        Ok(Claim { names: &self.attempt.journal.names, name, saved, is_kept: false })
    }

    /// Saves a step or begins a wait. If the task is suspended, it never returns.
    async fn write<O>(&self, name: &str, request: O) -> Result<Step, Failure>
    where
        O: Unary<Response = Step>,
    {
        match self.project()?.call_through_outages(request, ROUND_TIMEOUT).await {
            Ok(step) if step.state() != StepState::Open => return Ok(step),
            Ok(_) => {}
            Err(error) => match error.code.as_str() {
                // An earlier wait was dropped before it had read its response.
                "TaskSuspending" => {}
                "StepInvalid" | "RunBusy" | "RequestMalformed" | "RequestTooLarge" => {
                    return Err(misuse(format!("Cannot save {name:?}: {error}")));
                }
                _ => return Err(error.into()),
            },
        }
        self.attempt.request_stop(Stop::Suspended(name.to_owned()));
        std::future::pending().await
    }
}

fn misuse(message: impl Into<String>) -> Failure {
    Failure::fatal("StepError", message)
}

fn encode(name: &str, value: impl Serialize) -> Result<String, Failure> {
    let json = serde_json::to_string(&value)
        .map_err(|error| misuse(format!("The result of step {name:?} is not JSON: {error}")))?;
    let json = payload::escape(json);
    if json.len() > VALUE_BYTES_MAX {
        return Err(misuse(format!(
            "The result of step {name:?} has {} bytes of JSON, and the limit is {VALUE_BYTES_MAX}. \
             Store large data elsewhere, and return its key",
            json.len()
        )));
    }
    Ok(json)
}

fn value_of(step: &Step) -> Value {
    step.value.as_ref().map_or(Value::Null, |json| payload::parse(json.as_bytes()))
}

fn decode<T: DeserializeOwned>(name: &str, value: &Value) -> Result<T, String> {
    payload::deserialize(value)
        .map_err(|why| format!("The saved value of {name:?} has another type: {why}"))
}
