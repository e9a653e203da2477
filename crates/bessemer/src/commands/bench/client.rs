//! One client of the bench: post, reserve, delete, again.
//!
//! Not here: what the figures mean. Speaks the IronMQ door, since its users do.
//! Invariant: a cycle counts only when all three requests succeeded and it ended in the measured
//! time; what a failed cycle leaves behind, a later reserve of any client takes.

use std::time::{Duration, Instant};

use bessemer_tls::client::Trust;
use bytes::Bytes;
use serde::Deserialize;

use super::exchange::{Broken, Exchange};
use super::pace::Pace;
use super::report::{Step, Tally};
use crate::world::tokio_runtime::random_hex;

/// A client that was refused does not hammer.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// What a client does over and over.
pub struct Work {
    pub queue_path: String,
    pub token: String,
    pub batch: usize,
    pub body_bytes: usize,
    pub patience: Duration,
    pub trust: Trust,
}

pub struct Client {
    nodes: Vec<String>,
    /// Index of the node it talks to; moves on when the connection fails.
    at: usize,
    exchange: Exchange,
    /// Whole requests, but for the delete: its head without a length.
    post: Vec<u8>,
    reserve: Vec<u8>,
    delete: String,
    batch: usize,
    tally: Tally,
}

#[derive(Deserialize)]
struct Reserved {
    messages: Vec<ReservedMessage>,
}

#[derive(Deserialize)]
struct ReservedMessage {
    id: String,
    reservation_id: String,
}

impl Client {
    pub fn new(nodes: &[String], number: usize, work: &Work, tally: Tally) -> Client {
        let at = number % nodes.len();
        let head = |method: &str, path: &str| {
            let Work { queue_path, token, .. } = work;
            format!(
                "{method} {queue_path}/{path} HTTP/1.1\r\nHost: {}\r\nAuthorization: OAuth {token}\r\n\
                 Content-Type: application/json\r\n",
                nodes[at].trim_start_matches("https://")
            )
        };
        let wanted = format!(r#"{{"n":{},"timeout":60}}"#, work.batch);
        Client {
            nodes: nodes.to_vec(),
            at,
            exchange: Exchange::new(&nodes[at], work.patience, &work.trust),
            post: whole(&head("POST", "messages"), &posted(work.batch, work.body_bytes)),
            reserve: whole(&head("POST", "reservations"), &wanted),
            delete: head("DELETE", "messages"),
            batch: work.batch,
            tally,
        }
    }

    /// Works until the measured time is over.
    pub async fn run(mut self, mut pace: Pace) {
        loop {
            let begun = pace.next().await;
            if Instant::now() >= self.tally.time.end {
                return;
            }
            match self.cycle(begun).await {
                Ok(messages) => self.tally.count(Instant::now(), |figures| {
                    figures.cycle(messages, messages < self.batch);
                }),
                Err(error) => {
                    self.tally.count_late(|figures| figures.error(error.class));
                    if error.move_on {
                        self.at = (self.at + 1) % self.nodes.len();
                        self.exchange.move_to(&self.nodes[self.at]);
                    }
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        }
    }

    /// One cycle, which counts from `begun`; gives the number of messages it deleted.
    async fn cycle(&mut self, begun: Instant) -> Result<usize, StepError> {
        let answer = self.exchange.call(&self.post).await;
        self.note(Step::Post, answer, begun)?;
        let begun = Instant::now();
        let answer = self.exchange.call(&self.reserve).await;
        let answer = self.note(Step::Reserve, answer, begun)?;
        let reserved: Reserved = serde_json::from_slice(&answer)
            .map_err(|_| StepError { class: "answer not understood", move_on: false })?;
        if reserved.messages.is_empty() {
            return Ok(0);
        }
        let begun = Instant::now();
        let delete = whole(&self.delete, &ids(&reserved.messages));
        let answer = self.exchange.call(&delete).await;
        self.note(Step::Delete, answer, begun)?;
        Ok(reserved.messages.len())
    }

    fn note(
        &self,
        step: Step,
        answer: Result<(u16, Bytes), Broken>,
        begun: Instant,
    ) -> Result<Bytes, StepError> {
        match answer {
            Ok((200..=299, body)) => {
                self.tally.count_late(|figures| figures.step(step, begun.elapsed()));
                Ok(body)
            }
            Ok((status, _)) => Err(StepError { class: class(status), move_on: false }),
            Err(Broken::NotSent) => Err(StepError { class: "not sent", move_on: true }),
            Err(Broken::Lost) => Err(StepError { class: "connection lost", move_on: true }),
        }
    }
}

struct StepError {
    class: &'static str,
    move_on: bool,
}

fn class(status: u16) -> &'static str {
    match status {
        500 => "500 unknown",
        503 => "503 not done",
        400..=499 => "4xx refused",
        _ => "other status",
    }
}

/// A request of a head without a length and its end.
pub fn whole(head: &str, body: &str) -> Vec<u8> {
    format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

/// A post of `batch` bodies that all differ, so that nothing compresses away.
pub fn posted(batch: usize, body_bytes: usize) -> String {
    let message = |_| {
        let pieces = std::iter::repeat_with(random_hex::<512>);
        let body: String = pieces.take(body_bytes.div_ceil(1024)).collect();
        format!(r#"{{"body":"{}"}}"#, &body[..body_bytes])
    };
    format!(r#"{{"messages":[{}]}}"#, (0..batch).map(message).collect::<Vec<_>>().join(","))
}

fn ids(messages: &[ReservedMessage]) -> String {
    let ids: Vec<String> = messages
        .iter()
        .map(|m| format!(r#"{{"id":"{}","reservation_id":"{}"}}"#, m.id, m.reservation_id))
        .collect();
    format!(r#"{{"ids":[{}]}}"#, ids.join(","))
}
