//! Turns one event into calls of a function, and their outcomes into the event's answer.
//!
//! Invariant: the answer is sent only after the function's future has been dropped and its blocking
//! closures have returned, because the cluster may start a retry as soon as it has the answer.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::attempt::{Attempt, CURRENT, Stop};
use super::batch::{self, BATCH_VARIABLE};
use super::context::Delivery;
use super::payload::{self, Input, Message};
use super::router::{Function, Handler, SingleFunction};
use super::{Context, Failure};

const RESULT_BYTES_MAX: usize = 1 << 20;

/// A result as JSON, or a failure.
pub(super) type Outcome = Result<String, Failure>;

pub(super) async fn run(attempt: &Arc<Attempt>, handler: Option<Handler<()>>, body: Vec<u8>) {
    // Without a capture, the worker marks the task's prints as output of the process.
    #[cfg(target_os = "linux")]
    let capture = attempt.has_leftover_programs.then(|| super::capture::Capture::start(attempt));
    let outcome = execute(attempt, handler, body).await;
    #[cfg(target_os = "linux")]
    drop(capture);
    attempt.answer(match attempt.stop_reason() {
        // The cluster discards this result, and the worker prints it.
        Some(Stop::Suspended(name)) => {
            Ok(json!({"$bessemer": "suspended", "name": name}).to_string())
        }
        _ => outcome,
    });
}

/// Runs the event, and returns when the function has stopped and its items are stored.
pub(super) async fn execute(
    attempt: &Arc<Attempt>,
    handler: Option<Handler<()>>,
    body: Vec<u8>,
) -> Outcome {
    let handler = handler.ok_or_else(|| unknown_function(&attempt.function))?;
    let work = async {
        let outcome = dispatch(attempt, &handler, body).await;
        tokio::select! {
            biased;
            () = attempt.emitter.flush() => outcome,
            () = attempt.stopped() => Err(stopped()),
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        never = attempt.emitter.send(attempt) => match never {},
    };
    attempt.request_stop(Stop::Returned);
    attempt.threads.closed().await;
    outcome
}

async fn dispatch(attempt: &Arc<Attempt>, handler: &Handler<()>, body: Vec<u8>) -> Outcome {
    if attempt.variable(BATCH_VARIABLE).is_some() {
        let Handler::Batch(function) = handler else {
            let why = format!(
                "{} got a batch, but its Task has no batch. Define it with `Task::batch`, or \
                 remove batch from the manifest",
                attempt.function
            );
            return Err(Failure::fatal("InvalidArguments", why));
        };
        return batch::run_tasks(attempt, function, body).await;
    }
    let event = payload::parse(&body);
    drop(body);
    check_size(match handler {
        Handler::Single(function) => run_event(attempt, function, event).await?,
        Handler::Batch(function) => batch::run_event(attempt, function, event).await?,
    })
}

async fn run_event(attempt: &Arc<Attempt>, handler: &SingleFunction<()>, event: Value) -> Outcome {
    let mut messages = payload::messages(&event);
    if messages.len() > 1 {
        return deliver_batch(attempt, handler, messages).await;
    }
    if let Some(message) = messages.pop() {
        return deliver(attempt, handler, message).await;
    }
    let variable = |name: &str| attempt.variable(name);
    let result = call(attempt, handler, None, task_input(variable, event)).await?;
    Ok(result_for_reader(variable, result))
}

/// In a chain, the payload is the result of a task that may have used the typed codec. `variable`
/// looks up the task's variables.
pub(super) fn task_input<'a>(variable: impl Fn(&str) -> Option<&'a str>, event: Value) -> Input {
    let is_marked = variable("TRACESTATE").is_some_and(payload::is_marked);
    Input::Payload(if is_marked { payload::unpack(&event).clone() } else { event })
}

/// Escapes the result if the task's variables say that its reader will unpack it.
pub(super) fn result_for_reader<'a>(
    variable: impl Fn(&str) -> Option<&'a str>,
    result: String,
) -> String {
    let is_marked = variable("TRACESTATE").is_some_and(payload::is_marked);
    if is_marked || variable("TASK_GROUP").is_some() { payload::escape(result) } else { result }
}

async fn deliver(
    attempt: &Arc<Attempt>,
    handler: &SingleFunction<()>,
    message: Message,
) -> Result<String, Failure> {
    let delivery = Delivery { message_id: message.id, retry: message.retry };
    call(attempt, handler, Some(delivery), Input::Message(message.body)).await
}

/// Calls the function for each message in turn, and lists the messages that have failed.
async fn deliver_batch(
    attempt: &Arc<Attempt>,
    handler: &SingleFunction<()>,
    messages: Vec<Message>,
) -> Result<String, Failure> {
    let mut failures = Vec::new();
    for message in messages {
        let id = message.id.clone();
        let Err(failure) = deliver(attempt, handler, message).await else { continue };
        if attempt.stop_reason().is_some() {
            return Err(failure);
        }
        failures.push(message_failure(attempt, &id, &failure));
    }
    Ok(json!({"batchItemFailures": failures}).to_string())
}

/// Logs the failure of a message, and returns its entry in `batchItemFailures`.
pub(super) fn message_failure(attempt: &Attempt, id: &str, failure: &Failure) -> Value {
    attempt.log(format!("Message {id} failed: {failure}\n").as_bytes());
    failure.with_hints(json!({"itemIdentifier": id}))
}

/// Runs the function as a tokio task of its own, which confines a panic to it. The `JoinSet` aborts
/// that task if this future is dropped.
pub(super) async fn call<In: Send + 'static, Out: Send + 'static>(
    attempt: &Arc<Attempt>,
    handler: &Function<(), In, Out>,
    delivery: Option<Delivery>,
    input: In,
) -> Result<Out, Failure> {
    if attempt.stop_reason().is_some() {
        return Err(stopped());
    }
    let context = Context { attempt: attempt.clone(), delivery, items: None, state: () };
    let handler = handler.clone();
    let mut function = JoinSet::new();
    function.spawn(CURRENT.scope(attempt.clone(), async move { handler(context, input).await }));
    let ended = tokio::select! {
        ended = function.join_next() => ended,
        () = attempt.stopped() => {
            function.abort_all();
            function.join_next().await
        }
    };
    match ended.expect("the set has one task").map_err(|error| error.try_into_panic()) {
        Ok(outcome) => outcome,
        Err(Ok(payload)) => Err(Failure::from_panic(&*payload)),
        Err(Err(_)) => Err(stopped()),
    }
}

fn stopped() -> Failure {
    Failure::plain("Stopped", "The task was cancelled or has timed out")
}

pub(super) fn unknown_function(name: &str) -> Failure {
    Failure::plain("UnknownFunction", format!("This process has no function named {name:?}"))
}

pub(super) fn check_size(result: String) -> Result<String, Failure> {
    if result.len() <= RESULT_BYTES_MAX {
        return Ok(result);
    }
    let why = format!(
        "The result has {} bytes of JSON, and the limit is {RESULT_BYTES_MAX}. Store large data \
         elsewhere, and return its key",
        result.len()
    );
    Err(Failure::fatal("InvalidResult", why))
}
