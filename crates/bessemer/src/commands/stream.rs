//! `bessemer queue feed` and `follow`: messages as they come, through the two streams of gRPC.
//!
//! Not here: one request at a time (`queue.rs`).
//! Invariant: a message is acknowledged after it was written: one that is seen twice is better than one that is lost.

use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bessemer_client::{Client, Error, Outcome, Queue};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::output::{field, show};
use crate::client::access::Target;
use crate::exit::{Exit, ended};

/// Lines that were read, and messages that nobody has answered for yet.
const AHEAD_MAX: usize = 1000;

/// For a node to be found. Afterwards the streams look for one as long as it takes.
const FOUND_WITHIN: Duration = Duration::from_secs(10);

/// A queue of the project, whichever node answers. Fails when none does; the queue need not exist.
pub async fn queue(target: &Target, name: &str) -> anyhow::Result<Queue> {
    let addresses = target.addresses.iter().map(|address| format!("http://{address}"));
    let (token, project) = (target.token()?, target.project()?);
    let asking = Client::with_patience(addresses.clone(), token, FOUND_WITHIN).map_err(told)?;
    match asking.queue(project, name).info().await {
        Err(error) if error.outcome != Outcome::Refused => return Err(told(error)),
        _ => {}
    }
    Ok(Client::new(addresses, token).map_err(told)?.queue(project, name))
}

/// Posts each line of standard input as it comes. Shows what became of each, in their order.
pub async fn feed(queue: &Queue, json: bool) -> anyhow::Result<()> {
    let (read, mut lines) = mpsc::channel(AHEAD_MAX);
    // It may wait for a line for ever: this program ends all the same.
    thread::spawn(move || std::io::stdin().lines().try_for_each(|line| read.blocking_send(line)));
    let (sent, mut receipts) = mpsc::channel(AHEAD_MAX);
    let producer = queue.producer();
    let sending = async move {
        while let Some(line) = lines.recv().await {
            let unread = |error| ended(Exit::Usage, format!("standard input is no text: {error}"));
            let receipt = producer.send(line.map_err(unread)?).await;
            // Whoever hears it lives as long.
            let _ = sent.send(receipt).await;
        }
        anyhow::Ok(())
    };
    let showing = async {
        let (mut failed, mut last) = (0, None);
        while let Some(receipt) = receipts.recv().await {
            match receipt.await {
                Ok(id) => show(json, &json!({ "id": id.to_string() }), |one| field(one, "id")),
                Err(error) => {
                    let told = json!({ "error": error.code, "detail": error.detail });
                    show(json, &told, |one| format!("not posted: {}", field(one, "detail")));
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

/// Shows messages as they come, and acknowledges each; `count` of them, or for ever.
pub async fn follow(
    queue: &Queue,
    window: u32,
    count: Option<u64>,
    json: bool,
) -> anyhow::Result<()> {
    let count = count.unwrap_or(u64::MAX);
    // What it does not show it does not keep from others.
    let window = window.min(u32::try_from(count).unwrap_or(u32::MAX));
    let mut consumer = (count > 0).then(|| queue.consumer(window));
    let mut shown = 0;
    while let Some(reading) = &mut consumer {
        let delivery = reading.next().await.map_err(told)?;
        shown += 1;
        if shown == count {
            consumer = None;
        }
        let (name, body) = match std::str::from_utf8(&delivery.body) {
            Ok(text) => ("body", text.to_owned()),
            Err(_) => ("body_base64", STANDARD.encode(&delivery.body)),
        };
        let id = delivery.id.to_string();
        let message: Value =
            json!({ "id": id, "reserved_count": delivery.reserved_count, name: body });
        show(json, &message, |one| field(one, name));
        if let Err(error) = delivery.ack().await {
            eprintln!("message {id} may come again: {}", error.detail);
        }
    }
    Ok(())
}

fn told(error: Error) -> anyhow::Error {
    let exit = match error.outcome {
        Outcome::Refused => Exit::Failure,
        Outcome::NotDone => Exit::NotDone,
        Outcome::Unknown => Exit::Unknown,
    };
    ended(exit, error.detail)
}
