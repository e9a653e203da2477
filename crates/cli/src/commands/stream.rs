//! `bessemer queue feed` and `follow`: messages as they come, through the two streams of gRPC.
//!
//! Not here: one request at a time (`queue.rs`).
//! Invariant: a message is acknowledged after it was written: one that is seen twice is better than one that is lost.

use std::io;
use std::thread;
use std::time::Duration;

use bessemer_client_core::{Envelope, Error, Outcome, Queue};
use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, code_of, ended, has_code, is_unavailable};
use bessemer_connection::session::{NO_QUORUM, RETRY_WINDOW};
use bessemer_connection::terminal::escaped_json;
use bessemer_model::TraceContext;
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::v1::{GetQueueRequest, Message, NewMessage, QueuePatch};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::output::{or_dash, print};
use super::queue::body;

/// Lines that were read, and messages that nobody has answered for yet.
const AHEAD_MAX: usize = 1000;
/// How long a message is retried once the streams are open.
const STREAM_TIMEOUT: Duration = Duration::from_secs(30);

/// A queue of the project, whichever node answers. Fails when none does; makes it if it is missing.
/// Afterwards the streams look for a node as long as it takes.
pub async fn queue(target: &Target, name: &str) -> anyhow::Result<Queue> {
    let mut session = target.session()?;
    let client = target.grpc_client(0, RETRY_WINDOW)?;
    let get = GetQueueRequest { queue: name.to_owned(), ..Default::default() };
    let mut found = client.queue(session.project(), name).info().await;
    if found.as_ref().is_err_and(|error| matches!(&*error.code, "ProjectMissing" | "Forbidden")) {
        // The session resolves a project name.
        match session.call(get.clone()).await {
            Err(error) if code_of(&error) == Exit::Usage || is_unavailable(&error) => {
                return Err(error);
            }
            _ => found = client.queue(session.project(), name).info().await,
        }
    }
    match found {
        Err(error) if error.code == "QueueMissing" => {
            client.queue(session.project(), name).put(QueuePatch::default()).await.map_err(told)?;
        }
        Err(error) if matches!(&*error.code, "TlsFailed" | "TlsRequired") => {
            let exit = if error.code == "TlsFailed" { Exit::Unreachable } else { Exit::Usage };
            return Err(ended(exit, error.detail));
        }
        Err(error) if error.outcome != Outcome::Refused => {
            // The client reports its last attempt, which may have gone to a node that is down.
            let probed = session.without_retries().call(get).await;
            let no_leader = probed.is_err_and(|e| has_code(&e, "NoLeader"));
            return Err(if no_leader { ended(Exit::NotDone, NO_QUORUM) } else { told(error) });
        }
        _ => {}
    }
    Ok(target.grpc_client(0, STREAM_TIMEOUT)?.queue(session.project(), name))
}

/// A line of `queue feed --json`.
#[derive(Serialize)]
#[serde(untagged)]
enum Fed<'a> {
    Posted { id: String },
    Failed { error: &'a str, detail: &'a str, unknown: bool },
}

/// Posts each line of standard input as it comes, with the options, attributes and push headers of
/// `template`, and with `trace`. Shows what became of each, in their order.
pub async fn feed(
    queue: &Queue,
    template: &NewMessage,
    trace: Option<TraceContext>,
    json: bool,
) -> anyhow::Result<()> {
    let (read, mut lines) = mpsc::channel(AHEAD_MAX);
    // It may wait for a line for ever: this program ends all the same.
    thread::spawn(move || match bessemer_connection::text::lines(io::stdin().lock()) {
        Ok(mut lines) => lines.try_for_each(|line| read.blocking_send(line)),
        Err(error) => read.blocking_send(Err(error)),
    });
    let (sent, mut receipts) = mpsc::channel(AHEAD_MAX);
    let producer = queue.producer();
    let sending = async move {
        while let Some(line) = lines.recv().await {
            let unread =
                |error| ended(Exit::Usage, format!("standard input cannot be read: {error}"));
            let receipt =
                producer.send(envelope(line.map_err(unread)?, template, trace.as_ref())).await;
            // Whoever hears it lives as long.
            let _ = sent.send(receipt).await;
        }
        anyhow::Ok(())
    };
    let showing = async {
        let (mut failed, mut last) = (0, None);
        while let Some(receipt) = receipts.recv().await {
            match receipt.await {
                Ok(id) => show(json, &Fed::Posted { id: id.to_string() }, id.to_string()).await?,
                Err(error) => {
                    let unknown = error.outcome == Outcome::Unknown;
                    let told = Fed::Failed { error: &error.code, detail: &error.detail, unknown };
                    let how = if unknown { "maybe" } else { "not" };
                    show(json, &told, format!("{how} posted: {}", error.detail)).await?;
                    (failed, last) = (failed + 1, Some(error));
                }
            }
        }
        last.map_or(
            Ok(()),
            |last| Err(told(last).context(format!("{failed} lines may be missing"))),
        )
    };
    let (sent, shown) = tokio::join!(sending, showing);
    sent.and(shown)
}

fn envelope(body: Vec<u8>, template: &NewMessage, trace: Option<&TraceContext>) -> Envelope {
    let ordering_key = template.ordering_key.clone();
    let message = bessemer_client_core::Message { ordering_key, ..body.into() };
    let mut envelope = Envelope::new(message);
    if let Some(priority) = template.priority {
        envelope = envelope.priority(priority);
    }
    if let Some(timeout_ms) = template.timeout_ms {
        envelope = envelope.timeout(Duration::from_millis(timeout_ms));
    }
    if template.never_expire {
        envelope = envelope.never_expire();
    }
    if let Some(trace) = trace {
        envelope = envelope
            .traceparent(trace.traceparent())
            .tracestate(trace.tracestate().unwrap_or_default());
    }
    for (name, attribute) in &template.attributes {
        envelope = envelope.typed_attribute(name, &attribute.r#type, attribute.value.clone());
    }
    let headers = template.push_headers.iter();
    headers.fold(envelope, |envelope, (name, value)| envelope.push_header(name, value))
}

/// Shows messages as they come, and acknowledges each; `count` of them, or for ever.
pub async fn follow(
    queue: &Queue,
    window: u32,
    count: Option<u64>,
    json: bool,
) -> anyhow::Result<()> {
    let count = count.unwrap_or(u64::MAX);
    // What it will not show it does not take: that would count as a reservation.
    let at_most = |left: u64| u32::try_from(left).map_or(window, |left| left.min(window));
    let (sent, mut acks) = mpsc::channel(AHEAD_MAX);
    let showing = async move {
        let mut consumer = queue.consumer(at_most(count));
        for left in (0..count).rev() {
            let delivery = consumer.next().await.map_err(told)?;
            let id = delivery.id.to_string();
            let message = Message {
                id: id.clone(),
                body: Some(delivery.body.clone()),
                reserved_count: delivery.reserved_count,
                reservation_id: None,
                metadata: Some(delivery.metadata.clone()),
            };
            let (text, base64) = body(&message);
            let text = or_dash(text.or(base64.as_deref()));
            show(json, &Json::new(&message, Side::Response), text).await?;
            consumer.narrow(at_most(left));
            // Whoever hears it lives as long.
            let _ = sent.send((id, delivery.ack())).await;
        }
        Ok(())
    };
    let settling = async {
        while let Some((id, ack)) = acks.recv().await {
            if let Err(error) = ack.await {
                eprintln!("message {id} may be delivered again: {}", error.detail);
            }
        }
    };
    tokio::join!(showing, settling).0
}

/// Writes a line on another thread: while its reader takes its time, the node must hear that this program lives.
async fn show(json: bool, answer: &impl Serialize, text: String) -> anyhow::Result<()> {
    let line = if json { escaped_json(&serde_json::to_string(answer)?) } else { text };
    Ok(spawn_blocking(move || print(line)).await?)
}

fn told(error: Error) -> anyhow::Error {
    let exit = match error.outcome {
        Outcome::Refused => Exit::Failure,
        Outcome::NotDone => Exit::NotDone,
        Outcome::Unknown => Exit::Unknown,
    };
    ended(exit, error.detail)
}
