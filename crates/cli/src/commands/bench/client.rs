//! One client of the bench: post, reserve, delete, again.
//!
//! Not here: what the figures mean. Speaks the IronMQ door, since its users do.
//! Invariant: a cycle counts only when all three requests succeeded and it ended in the measured
//! time; what a failed cycle leaves behind, a later reserve of any client takes.

use std::time::{Duration, Instant};

use bessemer_connection::random::random_hex;
use bessemer_tls::client::Trust;
use serde::Deserialize;

use super::cycle::{BAD_RESPONSE, Cycle, StepError, record};
use super::exchange::Exchange;
use super::report::{Step, Tally};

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
    pub fn new(nodes: &[String], number: usize, work: &Work) -> Client {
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
        }
    }
}

impl Cycle for Client {
    async fn cycle(&mut self, tally: &Tally, begun: Instant) -> Result<usize, StepError> {
        record(tally, Step::Post, self.exchange.call(&self.post).await, begun)?;
        let begun = Instant::now();
        let answer = record(tally, Step::Reserve, self.exchange.call(&self.reserve).await, begun)?;
        let reserved: Reserved = serde_json::from_slice(&answer).map_err(|_| BAD_RESPONSE)?;
        if reserved.messages.is_empty() {
            return Ok(0);
        }
        let begun = Instant::now();
        let delete = whole(&self.delete, &ids(&reserved.messages));
        record(tally, Step::Delete, self.exchange.call(&delete).await, begun)?;
        Ok(reserved.messages.len())
    }

    fn use_next_node(&mut self) {
        self.at = (self.at + 1) % self.nodes.len();
        self.exchange.move_to(&self.nodes[self.at]);
    }
}

/// A request of a head without a length and its end.
pub fn whole(head: &str, body: &str) -> Vec<u8> {
    format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

/// A post of `batch` bodies that all differ, so that nothing compresses away.
pub fn posted(batch: usize, body_bytes: usize) -> String {
    let message = |_| format!(r#"{{"body":"{}"}}"#, random_body(body_bytes));
    format!(r#"{{"messages":[{}]}}"#, (0..batch).map(message).collect::<Vec<_>>().join(","))
}

pub fn random_body(bytes: usize) -> String {
    let pieces = std::iter::repeat_with(random_hex::<512>);
    let mut body: String = pieces.take(bytes.div_ceil(1024)).collect();
    body.truncate(bytes);
    body
}

fn ids(messages: &[ReservedMessage]) -> String {
    let ids: Vec<String> = messages
        .iter()
        .map(|m| format!(r#"{{"id":"{}","reservation_id":"{}"}}"#, m.id, m.reservation_id))
        .collect();
    format!(r#"{{"ids":[{}]}}"#, ids.join(","))
}
