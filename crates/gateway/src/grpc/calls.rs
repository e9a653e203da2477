//! The calls under way on one connection: whether it is idle, and whether its client reads.
//!
//! Invariant: `open` is the number of `OpenCall`s that live.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::limits::{BodyReader, HttpOptions};

/// Bytes of a message of a call that needs no token, and of all those of a connection that are not whole yet.
pub(super) const OPEN_BYTES_MAX: usize = 4 << 10;
const OPEN_BYTES_HELD_MAX: usize = 64 << 10;

/// Written by the connection's calls, read by whoever watches the connection.
#[derive(Clone)]
pub(super) struct Calls {
    state: Arc<Mutex<State>>,
    /// For callers without a token: they take no room from those on other connections.
    open_bodies: Arc<BodyReader>,
}

struct State {
    open: usize,
    /// When the last call ended, or the connection began.
    idle_since: Instant,
    /// Whether there ever was a call.
    called: bool,
    last: u64,
    /// Since when answers are being read, by call.
    answers: BTreeMap<u64, Instant>,
}

/// What to do about a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    LookAgain(Instant),
    /// Nothing is under way, and has not been for long.
    Idle,
    /// An answer is not read.
    Stalled,
}

impl Calls {
    pub fn new(now: Instant) -> Calls {
        let state =
            State { open: 0, idle_since: now, called: false, last: 0, answers: BTreeMap::new() };
        let open = HttpOptions {
            request_bytes_max: OPEN_BYTES_MAX,
            bodies_bytes_max: OPEN_BYTES_HELD_MAX,
            ..HttpOptions::default()
        };
        let open_bodies = Arc::new(BodyReader::new(Arc::new(open)));
        Calls { state: Arc::new(Mutex::new(state)), open_bodies }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A call began. It is under way until what this gives is dropped.
    pub fn open(&self) -> OpenCall {
        let mut state = self.lock();
        state.open += 1;
        state.called = true;
        state.last += 1;
        OpenCall { calls: self.clone(), number: state.last }
    }

    pub fn judge(&self, options: &HttpOptions, now: Instant) -> Verdict {
        let state = self.lock();
        let (until, over) = if state.open == 0 {
            let patience = if state.called { options.idle_timeout } else { options.head_timeout };
            (state.idle_since + patience, Verdict::Idle)
        } else {
            // The oldest answer has the smallest number but for those that took long to begin.
            let oldest = state.answers.values().min().copied().unwrap_or(now);
            (oldest + options.answer_timeout, Verdict::Stalled)
        };
        if until <= now { over } else { Verdict::LookAgain(until) }
    }
}

/// A call under way, until it is dropped.
pub(super) struct OpenCall {
    calls: Calls,
    number: u64,
}

impl OpenCall {
    pub fn open_bodies(&self) -> Arc<BodyReader> {
        self.calls.open_bodies.clone()
    }

    /// Its whole answer is there, and must be read in time.
    pub fn answered(&self) {
        self.calls.lock().answers.insert(self.number, Instant::now());
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        let mut state = self.calls.lock();
        state.open -= 1;
        state.answers.remove(&self.number);
        state.idle_since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_and_unread_connections_are_found() {
        let options = HttpOptions::default();
        let calls = Calls::new(Instant::now());
        let pass = tokio::time::advance;
        let judge = || calls.judge(&options, Instant::now());
        assert!(matches!(judge(), Verdict::LookAgain(_)));
        pass(options.head_timeout).await;
        assert_eq!(judge(), Verdict::Idle, "no call ever came");
        let call = calls.open();
        pass(options.idle_timeout * 10).await;
        assert!(matches!(judge(), Verdict::LookAgain(_)), "a call may take long");
        call.answered();
        pass(options.answer_timeout - Duration::from_secs(1)).await;
        assert!(matches!(judge(), Verdict::LookAgain(_)));
        pass(Duration::from_secs(1)).await;
        assert_eq!(judge(), Verdict::Stalled);
        drop(call);
        pass(options.head_timeout).await;
        assert!(matches!(judge(), Verdict::LookAgain(_)), "between calls there is more time");
        pass(options.idle_timeout).await;
        assert_eq!(judge(), Verdict::Idle);
    }
}
