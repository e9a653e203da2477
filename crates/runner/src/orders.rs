//! What an attempt is to do, as its runner has last decided.
//!
//! Invariant: who sees a renewed lease also sees what was decided before it.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use bessemer_model::Millis;
use bessemer_model::work::Terms;
use futures_util::task::AtomicWaker;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wish {
    Run,
    Stop,
    /// It is to be stopped, and to run on another runner.
    GiveBack,
    /// It is not this runner's any more.
    Gone,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Order {
    pub wish: Wish,
    /// The end of the runner's lease, by the runtime's `elapsed`.
    pub until: Duration,
    /// The end of its `Terms::granted`, by the same clock. Zero while it has none.
    pub granted_until: Duration,
}

/// The newest grant of a runner. Both times are by the runtime's `elapsed`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Lease {
    /// When its join was sent.
    pub renewed_at: Duration,
    pub until: Duration,
}

/// A time of the runtime's `elapsed`, as the cluster gets it.
pub(crate) fn clock(time: Duration) -> Millis {
    Millis(time.as_millis() as u64)
}

struct State {
    wish: Wish,
    lease: Lease,
    terms: Terms,
    /// The `Took::clock` of a start that was reported before it happens.
    announced_start: Option<Millis>,
}

/// As `Order::granted_until`.
fn granted_until(Lease { renewed_at, until }: Lease, terms: Terms) -> Duration {
    match terms.granted.map(|grace| grace.length(clock(renewed_at))) {
        None | Some(Millis::ZERO) => Duration::ZERO,
        Some(grace) => until + Duration::from_millis(grace.0),
    }
}

/// Written by the runner's loop, read by one attempt.
pub(crate) struct Orders {
    state: Mutex<State>,
    changed: AtomicWaker,
    /// As `Terms::grace`.
    pub fixed_grace: Duration,
    /// The attempt has started in a process that others may use too.
    shares_process: AtomicBool,
}

impl Orders {
    pub fn new(wish: Wish, lease: Lease, terms: Terms) -> Orders {
        Orders {
            state: Mutex::new(State { wish, lease, terms, announced_start: None }),
            changed: AtomicWaker::new(),
            fixed_grace: Duration::from_millis(terms.grace.0),
            shares_process: AtomicBool::new(false),
        }
    }

    pub fn note_start(&self, shares_process: bool) {
        self.shares_process.store(shares_process, Ordering::Release);
    }

    pub fn shares_process(&self) -> bool {
        self.shares_process.load(Ordering::Acquire)
    }

    /// Whether the attempt has a grace that has not ended at `now`.
    pub fn is_in_grace(&self, now: Duration) -> bool {
        let Order { until, granted_until, .. } = self.newest();
        now < granted_until || !self.fixed_grace.is_zero() && now < until + self.fixed_grace
    }

    /// The attempt reports its start with this `Took::clock`, and starts only if that is accepted.
    pub fn announce_start(&self, clock: Option<Millis>) {
        self.lock().announced_start = clock;
    }

    /// Whether the attempt has a grace at `now` if its announced start was accepted. It never
    /// starts otherwise, so it can be kept until the response arrives.
    pub fn is_in_grace_if_accepted(&self, now: Duration) -> bool {
        let State { lease, mut terms, announced_start, .. } = *self.lock();
        terms.record_start(announced_start);
        now < granted_until(lease, terms)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn newest(&self) -> Order {
        let State { wish, lease, terms, .. } = *self.lock();
        Order { wish, until: lease.until, granted_until: granted_until(lease, terms) }
    }

    /// What is gone stays gone, and a worker that is being given back is not resumed.
    pub fn wish(&self, wish: Wish) {
        {
            let mut newest = self.lock();
            newest.wish = match (newest.wish, wish) {
                (kept @ Wish::Gone, _) | (kept @ Wish::GiveBack, Wish::Run) => kept,
                _ => wish,
            };
        }
        self.changed.wake();
    }

    /// The cluster has committed the start with this `Took::clock`, so the grace applies.
    pub fn record_start(&self, clock: Option<Millis>) {
        self.lock().terms.record_start(clock);
        self.changed.wake();
    }

    pub fn prolong(&self, lease: Lease) {
        self.lock().lease = lease;
        self.changed.wake();
    }

    /// Completes when it is not to run any more. Cancel-safe.
    pub async fn unwanted(&self) {
        poll_fn(|cx| {
            self.changed.register(cx.waker());
            if self.newest().wish == Wish::Run { Poll::Pending } else { Poll::Ready(()) }
        })
        .await
    }

    /// The newest order, as soon as it is another one than `known`. Cancel-safe.
    pub async fn other_than(&self, known: Order) -> Order {
        poll_fn(|cx| {
            self.changed.register(cx.waker());
            let newest = self.newest();
            if newest == known { Poll::Pending } else { Poll::Ready(newest) }
        })
        .await
    }
}
