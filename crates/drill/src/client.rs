//! One sequential client of the drill, with its rate limit and its failover.
//!
//! Invariants: a request is repeated under one idempotency key until the cluster decides it, so it
//! is applied at most once, whatever a load balancer responds. The key is of the kind that is kept
//! for 24 hours, because a paused node can hold an attempt for longer than a generated key lives.

use std::time::Duration;

use bessemer_connection::exit::has_code;
use bessemer_connection::http::Reply;
use bessemer_connection::random::random_hex;
use bessemer_connection::single::{Single, response_of};
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use tokio::time::{Instant, sleep_until};

use crate::state::Drill;

/// The shortest time between two attempts of one client.
const PACE: Duration = Duration::from_millis(50);
/// After this, an attempt is repeated at the next address.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Each client moves to another address this often, so that a node that has returned is used again.
const MOVE_PERIOD_S: u64 = 10;

/// A final refusal that a correct cluster may give to the drill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refused {
    ReservationStale,
    MessageMissing,
    TaskMissing,
}

const REFUSALS: [(&str, Refused); 3] = [
    ("ReservationStale", Refused::ReservationStale),
    ("MessageMissing", Refused::MessageMissing),
    ("TaskMissing", Refused::TaskMissing),
];
/// Somebody has deleted what the drill works with.
const FATAL: [&str; 3] = ["ProjectMissing", "QueueMissing", "CodeMissing"];

pub struct Client<'a> {
    drill: &'a Drill<'a>,
    number: usize,
    single: Single,
    /// Modulo the number of addresses, the index of the one in use.
    position: usize,
    moves: u64,
    next_at: Instant,
    /// Whether the time between this client's successes counts for outages.
    finds_outages: bool,
}

pub fn new_key() -> String {
    random_hex::<12>()
}

impl<'a> Client<'a> {
    /// Clients with consecutive numbers use different addresses, if there are several.
    pub fn new(drill: &'a Drill<'a>, number: usize) -> Client<'a> {
        let (single, next_at) = (connect(drill), Instant::now());
        Client { drill, number, single, position: number, moves: 0, next_at, finds_outages: false }
    }

    pub fn finding_outages(self) -> Client<'a> {
        Client { finds_outages: true, ..self }
    }

    /// Waits until the rate limit allows the next attempt.
    pub async fn ready(&self) {
        sleep_until(self.next_at).await;
    }

    /// Goes on to the next address, over a new connection, which a load balancer places anew.
    pub fn fail_over(&mut self) {
        self.position += 1;
        self.single = connect(self.drill);
    }

    /// Sends `request` until it is decided. The caller bounds the wait by dropping the future.
    pub async fn call<O: Routed<Response: Object>>(
        &mut self,
        request: O,
    ) -> Result<O::Response, Refused> {
        self.call_with(request, &new_key(), response_of::<O>).await
    }

    /// As `call`, with a given idempotency key and a given reader of the response.
    pub async fn call_with<O: Routed, T>(
        &mut self,
        request: O,
        key: &str,
        read: fn(&Reply) -> anyhow::Result<T>,
    ) -> Result<T, Refused> {
        loop {
            match self.attempt(request.clone(), key, read).await {
                Ok(decided) => return decided,
                Err(error) if FATAL.iter().any(|code| has_code(&error, code)) => {
                    self.drill.record.borrow_mut().aborted = Some(error.to_string());
                }
                Err(_) => {}
            }
        }
    }

    /// One attempt. After an error, the outcome is unknown and the client has failed over.
    pub async fn attempt<O: Routed, T>(
        &mut self,
        request: O,
        key: &str,
        read: fn(&Reply) -> anyhow::Result<T>,
    ) -> anyhow::Result<Result<T, Refused>> {
        self.ready().await;
        self.next_at = Instant::now() + PACE;
        let (drill, moves) = (self.drill, self.drill.elapsed().as_secs() / MOVE_PERIOD_S);
        if std::mem::replace(&mut self.moves, moves) != moves {
            self.position = self.number + usize::try_from(moves).unwrap_or(0);
            self.single = connect(drill);
        }
        let index = self.position % drill.target.addresses.len();
        let sent = self.single.send(&drill.target.addresses[index], request, key).await;
        let result = sent.and_then(|reply| read(&reply)).map(Ok).or_else(|error| {
            let refusal = REFUSALS.iter().find(|(code, _)| has_code(&error, code));
            refusal.map(|(_, refused)| Err(*refused)).ok_or(error)
        });
        let error = result.as_ref().err().map(ToString::to_string);
        if self.finds_outages {
            drill.observe(|timeline, now_ms| match &error {
                None => timeline.succeeded(now_ms),
                Some(error) => timeline.failed(error),
            });
        }
        let row = &mut drill.record.borrow_mut().addresses[index];
        row.requests += 1;
        if error.is_some() {
            (row.failures, row.last_error) = (row.failures + 1, error);
            self.fail_over();
        }
        result
    }
}

fn connect(drill: &Drill<'_>) -> Single {
    Single::new(&drill.target.trust, &drill.token, TIMEOUT)
}
