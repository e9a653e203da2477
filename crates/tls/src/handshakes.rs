//! Bounds a listener's unfinished handshakes in number and time, and reports those that fail.
//!
//! Invariants: at most `limit` handshakes run at once; a stalled handshake keeps its place from a
//! newer connection for at most `GRACE`; failures are logged at a bounded rate.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use crate::explain::{explain, is_about_certificate, tls_error};

/// A younger handshake is never evicted, so that a burst of clients waits in the backlog instead of
/// evicting each other.
const GRACE: Duration = Duration::from_secs(1);
/// In each period, a message is logged once, and each reason gets `LOG_LINES_MAX` lines.
const LOG_PERIOD: Duration = Duration::from_secs(10);
const LOG_LINES_MAX: usize = 8;
/// The first byte of a TLS connection. Source: RFC 8446, 5.1.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Why a handshake failed, as a metric label.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Plaintext,
    Timeout,
    Certificate,
    Other,
}

impl Reason {
    const LABELS: [&str; 4] = ["plaintext", "timeout", "certificate", "other"];
}

/// A failed handshake.
#[derive(Debug)]
pub struct Failure {
    pub reason: Reason,
    pub message: String,
}

impl Failure {
    pub fn new(reason: Reason, message: impl Into<String>) -> Failure {
        Failure { reason, message: message.into() }
    }

    /// `who` is the other side, such as "the peer".
    pub fn of(error: &io::Error, who: &str) -> Failure {
        let Some(tls) = tls_error(error) else {
            let is_closed = matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
            );
            let closed = format!("{who} closed the connection during the handshake; see its log");
            return Failure::new(Reason::Other, if is_closed { closed } else { error.to_string() });
        };
        let reason = if is_about_certificate(tls) { Reason::Certificate } else { Reason::Other };
        Failure::new(reason, explain(tls, who, "a CA in peer_tls_ca_file"))
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, failure.message)
    }
}

/// Counts and logs the failed handshakes of one listener.
#[derive(Debug)]
pub struct Failures {
    listener: &'static str,
    counts: [AtomicU64; Reason::LABELS.len()],
    logged: Mutex<Logged>,
}

#[derive(Debug, Default)]
struct Logged {
    since: Option<Instant>,
    messages: [BTreeSet<String>; Reason::LABELS.len()],
}

impl Failures {
    pub fn new(listener: &'static str) -> Failures {
        Failures { listener, counts: Default::default(), logged: Mutex::default() }
    }

    pub fn listener(&self) -> &'static str {
        self.listener
    }

    /// Each reason's label and count.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Reason::LABELS.into_iter().zip(self.counts.iter().map(|c| c.load(Ordering::Relaxed)))
    }

    /// `who` is the address of the other side.
    pub fn report(&self, who: impl Display, failure: &Failure) {
        if self.count(failure) {
            let (listener, error) = (self.listener, &failure.message);
            tracing::warn!(%who, %error, "rejected a {listener} connection");
        }
    }

    /// Returns whether to log it.
    fn count(&self, failure: &Failure) -> bool {
        self.counts[failure.reason as usize].fetch_add(1, Ordering::Relaxed);
        let mut logged = lock(&self.logged);
        if logged.since.is_none_or(|since| since.elapsed() >= LOG_PERIOD) {
            *logged = Logged { since: Some(Instant::now()), ..Logged::default() };
        }
        let messages = &mut logged.messages[failure.reason as usize];
        messages.len() < LOG_LINES_MAX && messages.insert(failure.message.clone())
    }
}

/// Admission control for the handshakes of one listener.
pub struct Handshakes {
    permits: Arc<Semaphore>,
    running: Arc<Mutex<Running>>,
    admitted: u64,
}

/// By age: when each started, and a sender whose drop evicts it.
type Running = BTreeMap<u64, (Instant, oneshot::Sender<()>)>;

/// The place of one handshake, until it is dropped.
pub struct Ticket {
    number: u64,
    running: Arc<Mutex<Running>>,
    evicted: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

impl Handshakes {
    pub fn new(limit: usize) -> Handshakes {
        let permits = Arc::new(Semaphore::new(limit.max(1)));
        Handshakes { permits, running: Arc::default(), admitted: 0 }
    }

    /// Waits for a place. At the limit, evicts the oldest handshake once its grace period is over.
    pub async fn admit(&mut self) -> Ticket {
        let evict_oldest = async {
            let oldest = lock(&self.running).first_key_value().map(|(n, (at, _))| (*n, *at));
            if let Some((number, started)) = oldest {
                sleep_until(started + GRACE).await;
                lock(&self.running).remove(&number);
            }
            std::future::pending().await
        };
        let permit = tokio::select! {
            biased;
            permit = self.permits.clone().acquire_owned() => permit,
            never = evict_oldest => never,
        };
        let (evict, evicted) = oneshot::channel();
        self.admitted += 1;
        lock(&self.running).insert(self.admitted, (Instant::now(), evict));
        let _permit = permit.expect("the semaphore is never closed");
        Ticket { number: self.admitted, running: self.running.clone(), evicted, _permit }
    }
}

impl Ticket {
    /// Runs `handshake` until it ends, `limit` passes, or it is evicted.
    pub async fn run<T>(
        mut self,
        limit: Duration,
        handshake: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let why = tokio::select! {
            biased;
            result = handshake => return result,
            () = sleep(limit) => "the handshake timed out",
            _ = &mut self.evicted => "the handshake stalled while other connections were waiting",
        };
        Err(Failure::new(Reason::Timeout, why))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        lock(&self.running).remove(&self.number);
    }
}

/// Whether the connection starts with TLS. `None` if it closes without a byte, as health checks do.
pub async fn starts_with_tls(socket: &TcpStream) -> Option<bool> {
    let mut first = [0];
    (socket.peek(&mut first).await.ok()? == 1).then_some(first[0] == HANDSHAKE_RECORD)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_oldest_is_evicted_and_only_after_its_grace_period() {
        let (mut handshakes, started) = (Handshakes::new(2), Instant::now());
        let stall = |ticket: Ticket| {
            tokio::spawn(ticket.run(100 * GRACE, pending::<Result<(), Failure>>()))
        };
        let (oldest, younger) = (stall(handshakes.admit().await), stall(handshakes.admit().await));
        let _newest = handshakes.admit().await;
        assert_eq!(started.elapsed(), GRACE);
        assert!(oldest.await.unwrap().unwrap_err().message.contains("stalled"));
        assert!(younger.await.unwrap().unwrap_err().message.contains("timed out"));
    }

    #[tokio::test(start_paused = true)]
    async fn all_failures_are_counted_and_few_are_logged() {
        let failures = Failures::new("client");
        let noise = |number| Failure::new(Reason::Other, format!("error {}", number / 2));
        assert_eq!((0..100).filter(|n| failures.count(&noise(*n))).count(), LOG_LINES_MAX);
        assert!(failures.count(&Failure::new(Reason::Certificate, "another reason")));
        tokio::time::advance(LOG_PERIOD).await;
        assert!(failures.count(&noise(0)));
        assert_eq!(failures.counts().map(|(_, count)| count).collect::<Vec<_>>(), [0, 0, 1, 101]);
    }
}
