//! Sends requests to a cluster: failover, retries through an election, and exit codes for errors.
//!
//! Not here: paths and bodies of requests (`commands`), what a failure means (`attempts.rs`).
//! Invariants: all attempts of a request that changes something carry the same idempotency key;
//! a change that may have been applied is not sent again after `RESEND_AGE_MAX`.

use std::io::IsTerminal;
use std::time::Duration;

use bessemer_model::limits::GENERATED_KEY_PREFIX;
use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;
use tokio::time::{Instant, sleep};

pub use super::attempts::NO_QUORUM;
use super::attempts::{Attempts, Repeat};
use super::connection::{Call, Connection, JSON, Reply};
use super::transfer::Transfer;
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::random_hex;

/// Longer than the node's own `request_wait_ms_max`, and the half of it that a post may wait before: the node answers first.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long a request is retried after its first failure: several elections on a slow network.
pub const RETRY_WINDOW: Duration = Duration::from_secs(15);
/// Well below the five minutes for which the server keeps a generated key, and above the longest
/// wait for one response.
const RESEND_AGE_MAX: Duration = Duration::from_secs(200);
/// Pause between two rounds over the nodes; it doubles from the first to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The most that a list gives at once.
const PAGE: usize = 100;

/// A sequence of requests by one caller.
pub struct Session {
    nodes: Vec<Connection>,
    /// Index of the node that answered last.
    current: usize,
    authorization: String,
    patience: Duration,
    retries: bool,
}

impl Session {
    /// `addresses` are `host:port`, at least one.
    pub fn new(addresses: &[String], token: &str) -> Session {
        assert!(!addresses.is_empty(), "a target has at least one node");
        Session {
            nodes: addresses.iter().map(Connection::new).collect(),
            current: 0,
            authorization: format!("Bearer {token}"),
            patience: PATIENCE,
            retries: true,
        }
    }

    /// Tries each node only once per request, for a caller with a retry loop of its own.
    pub fn without_retries(self) -> Session {
        Session { retries: false, ..self }
    }

    /// Adds `extra` to the longest wait for an answer, for requests that wait on the node.
    pub fn wait_longer(&mut self, extra: Duration) {
        self.patience = PATIENCE + extra;
    }

    /// Sends the request and gives the answer's JSON (`null` when it is empty), or the error with
    /// its exit code.
    pub async fn ask(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Value> {
        let reply = self.reply(method, path, body).await?;
        if reply.status.is_success() {
            return Ok(serde_json::from_slice(&reply.body).unwrap_or(Value::Null));
        }
        Err(refusal(&reply))
    }

    /// All objects of a list in pages, in its order: those that `path` answers with as `list`, known by their
    /// field `id`.
    pub async fn all(&mut self, path: &str, list: &str, id: &str) -> anyhow::Result<Vec<Value>> {
        let mut found: Vec<Value> = Vec::new();
        loop {
            let previous = found.last().and_then(|last| last[id].as_str()).map(segment);
            let previous = previous.unwrap_or_default();
            let page = format!("{path}?per_page={PAGE}&previous={previous}");
            let mut answer = self.ask(Method::GET, &page, None).await?;
            let Value::Array(some) = answer[list].take() else { return Ok(found) };
            let is_last = some.len() < PAGE;
            found.extend(some);
            if is_last {
                return Ok(found);
            }
        }
    }

    /// The same, with the answer as it came.
    pub async fn reply(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Reply> {
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        self.send(method, path, JSON, body, Transfer::None).await
    }

    /// The same with a body of any kind.
    pub async fn send(
        &mut self,
        method: Method,
        path: &str,
        content_type: &'static str,
        body: Bytes,
        transfer: Transfer,
    ) -> anyhow::Result<Reply> {
        let repeat = repeat_of(&method, path);
        // A short-lived key could expire during one attempt of a large upload.
        let prefix = if self.patience < RESEND_AGE_MAX { GENERATED_KEY_PREFIX } else { "" };
        let key = || format!("{prefix}{}", random_hex::<16>());
        let call = Call {
            retry_key: (repeat != Repeat::Read).then(key),
            method,
            path: path.to_owned(),
            authorization: Some(self.authorization.clone()),
            content_type,
            body,
            patience: self.patience,
            transfer,
        };
        let (started, mut attempts) = (Instant::now(), Attempts::new(repeat));
        let (mut failing_since, mut backoff) = (None, BACKOFF_MIN);
        loop {
            attempts.start_round();
            for step in 0..self.nodes.len() {
                if attempts.is_in_doubt() && started.elapsed() > RESEND_AGE_MAX {
                    return Err(attempts.error(true));
                }
                let index = (self.current + step) % self.nodes.len();
                if let Some(result) = attempts.record(self.nodes[index].call(&call).await) {
                    self.current = index;
                    return result;
                }
            }
            let is_first_round = failing_since.is_none();
            let waited = failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_WINDOW;
            if waited || !self.retries || !attempts.is_transient() {
                return Err(attempts.error(waited));
            }
            if is_first_round && std::io::stderr().is_terminal() {
                eprintln!("the cluster is unavailable; retrying for {RETRY_WINDOW:?}");
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Whether a node that is asked for `path` reports that there is no leader.
    pub async fn finds_no_leader(self, path: &str) -> bool {
        let call = Call {
            method: Method::GET,
            path: path.to_owned(),
            authorization: Some(self.authorization),
            retry_key: None,
            content_type: JSON,
            body: Bytes::new(),
            patience: self.patience,
            transfer: Transfer::None,
        };
        for mut node in self.nodes {
            if let Ok(reply) = node.call(&call).await {
                return reply.error_code() == "NoLeader";
            }
        }
        false
    }
}

/// The operator's changes to the cluster and to pools take no idempotency key.
fn repeat_of(method: &Method, path: &str) -> Repeat {
    if method == Method::GET {
        Repeat::Read
    } else if path.starts_with("/v1/projects") {
        Repeat::Keyed
    } else {
        Repeat::Unkeyed
    }
}

/// The error an answer with a status other than 2xx stands for.
pub fn refusal(reply: &Reply) -> anyhow::Error {
    let exit = match reply.status {
        StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => Exit::Usage,
        StatusCode::UNAUTHORIZED => Exit::Unauthorized,
        StatusCode::FORBIDDEN => Exit::Forbidden,
        StatusCode::NOT_FOUND => Exit::NotFound,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => Exit::NotDone,
        StatusCode::INTERNAL_SERVER_ERROR | StatusCode::GATEWAY_TIMEOUT => Exit::Unknown,
        _ => Exit::Failure,
    };
    ended(exit, message(reply))
}

/// The sentence for the person who asked: `detail` of a problem document, or `msg`.
fn message(reply: &Reply) -> String {
    let body: Value = serde_json::from_slice(&reply.body).unwrap_or(Value::Null);
    let text = ["detail", "msg", "title"].iter().find_map(|key| body.get(key)?.as_str());
    match text {
        Some(text) => text.to_owned(),
        None => format!("the node answered {} without a reason", reply.status),
    }
}

/// `text` as one segment of a path: everything but letters, digits and `-._~` is escaped.
pub fn segment(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_escaped() {
        assert_eq!(segment("a-b_c.d~1"), "a-b_c.d~1");
        assert_eq!(segment("a/b +ü?"), "a%2Fb%20%2B%C3%BC%3F");
    }

    #[test]
    fn refusals_carry_the_reason_and_a_code() {
        for (status, body, exit, text) in [
            (404, r#"{"msg":"Queue not found"}"#, Exit::NotFound, "Queue not found"),
            (
                403,
                r#"{"title":"x","detail":"Reservation timed out"}"#,
                Exit::Forbidden,
                "Reservation timed out",
            ),
            (503, "", Exit::NotDone, "the node answered 503 Service Unavailable without a reason"),
            (500, r#"{"msg":"unknown"}"#, Exit::Unknown, "unknown"),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let headers = Default::default();
            let error = refusal(&Reply { status, headers, body: Bytes::from(body) });
            assert_eq!(crate::exit::code_of(&error), exit);
            assert_eq!(error.to_string(), text);
        }
    }

    #[tokio::test]
    async fn a_dead_node_is_passed_over_and_none_is_an_error() {
        let dead = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = dead.local_addr().unwrap().to_string();
        drop(dead);
        let mut session = Session::new(&[address], "t");
        let error = session.ask(Method::GET, "/", None).await.unwrap_err();
        assert_eq!(crate::exit::code_of(&error), Exit::Unreachable);
    }
}
