//! Turns one event into calls of a function, and their outcomes into the event's answer.
//!
//! Invariant: the answer is sent only after the function's future has been dropped and its blocking
//! closures have returned, because the cluster may start a retry as soon as it has the answer.

use std::sync::Arc;

use serde_json::json;
use tokio::task::JoinSet;

use super::attempt::{Attempt, CURRENT, Stop};
use super::context::Delivery;
use super::payload::{self, Input, Message};
use super::router::Handler;
use super::{Context, Failure};

const RESULT_BYTES_MAX: usize = 1 << 20;

pub(super) async fn run(attempt: &Arc<Attempt>, handler: Option<Handler<()>>, body: Vec<u8>) {
    // Without a capture, the worker marks the task's prints as output of the process.
    #[cfg(target_os = "linux")]
    let capture = attempt.has_leftover_programs.then(|| super::capture::Capture::start(attempt));
    let outcome = match handler {
        Some(handler) => dispatch(attempt, &handler, body).await,
        None => {
            let why = format!("This process has no function named {:?}", attempt.function);
            Err(Failure::plain("UnknownFunction", why))
        }
    };
    attempt.request_stop(Stop::Returned);
    attempt.threads.closed().await;
    #[cfg(target_os = "linux")]
    drop(capture);
    attempt.answer(match attempt.stop_reason() {
        // The cluster discards this result, and the worker prints it.
        Some(Stop::Suspended(name)) => {
            Ok(json!({"$bessemer": "suspended", "name": name}).to_string())
        }
        _ => outcome.and_then(check_size),
    });
}

async fn dispatch(
    attempt: &Arc<Attempt>,
    handler: &Handler<()>,
    body: Vec<u8>,
) -> Result<String, Failure> {
    let mut event = payload::parse(&body);
    drop(body);
    let mut messages = payload::messages(&event);
    if messages.len() > 1 {
        return deliver_batch(attempt, handler, messages).await;
    }
    if let Some(message) = messages.pop() {
        return deliver(attempt, handler, message).await;
    }
    // In a chain, the payload is the result of a task that may have used the typed codec.
    let is_marked = attempt.variable("TRACESTATE").is_some_and(payload::is_marked);
    if is_marked {
        event = payload::unpack(&event).clone();
    }
    let result = call(attempt, handler, None, Input::Payload(event)).await?;
    let is_unpacked_by_reader = is_marked || attempt.variable("TASK_GROUP").is_some();
    Ok(if is_unpacked_by_reader { payload::escape(result) } else { result })
}

async fn deliver(
    attempt: &Arc<Attempt>,
    handler: &Handler<()>,
    message: Message,
) -> Result<String, Failure> {
    let delivery = Delivery { message_id: message.id, retry: message.retry };
    call(attempt, handler, Some(delivery), Input::Message(message.body)).await
}

/// Calls the function for each message in turn, and lists the messages that have failed.
async fn deliver_batch(
    attempt: &Arc<Attempt>,
    handler: &Handler<()>,
    messages: Vec<Message>,
) -> Result<String, Failure> {
    let mut failures = Vec::new();
    for message in messages {
        let id = message.id.clone();
        let Err(failure) = deliver(attempt, handler, message).await else { continue };
        if attempt.stop_reason().is_some() {
            return Err(failure);
        }
        attempt.log(format!("Message {id} failed: {failure}\n").as_bytes());
        failures.push(failure.with_hints(json!({"itemIdentifier": id})));
    }
    Ok(json!({"batchItemFailures": failures}).to_string())
}

/// Runs the function as a tokio task of its own, which confines a panic to it. The `JoinSet` aborts
/// that task if this future is dropped.
async fn call(
    attempt: &Arc<Attempt>,
    handler: &Handler<()>,
    delivery: Option<Delivery>,
    input: Input,
) -> Result<String, Failure> {
    let stopped = || Failure::plain("Stopped", "The task was cancelled or has timed out");
    if attempt.stop_reason().is_some() {
        return Err(stopped());
    }
    let context = Context { attempt: attempt.clone(), delivery, state: () };
    let (handler, mut stop) = (handler.clone(), attempt.stop.subscribe());
    let mut function = JoinSet::new();
    function.spawn(CURRENT.scope(attempt.clone(), async move { handler(context, input).await }));
    let ended = tokio::select! {
        ended = function.join_next() => ended,
        _ = async { stop.wait_for(Option::is_some).await.is_ok() } => {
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

fn check_size(result: String) -> Result<String, Failure> {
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
