//! Counts the attempts that run in each lane of a worker, and lets those that were assigned ahead
//! wait for a place.
//!
//! Invariants: waiting attempts start in the order in which they entered; once one goes back, so do
//! all later ones of its lane, until the cluster sends that lane an ordinary attempt. So none
//! overtakes a returned one.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Poll;

use bessemer_model::work::HeldTask;
use futures_util::task::AtomicWaker;

/// The cluster reuses the lowest numbers of slots, so the worker's processes bound this.
#[derive(Default)]
pub(crate) struct Lanes(Mutex<State>);

#[derive(Default)]
struct State {
    lanes: BTreeMap<Option<u32>, Lane>,
    is_closed: bool,
}

#[derive(Default)]
struct Lane {
    running: u32,
    /// Each with its `Ahead::places`.
    waiting: VecDeque<(Arc<Verdict>, u32)>,
    is_stalled: bool,
}

#[derive(Default)]
struct Verdict {
    may_start: OnceLock<bool>,
    waker: AtomicWaker,
}

impl Verdict {
    fn give(&self, may_start: bool) {
        self.may_start.get_or_init(|| may_start);
        self.waker.wake();
    }
}

impl Lane {
    fn admit(&mut self) {
        while self.waiting.front().is_some_and(|(_, places)| self.running < *places) {
            let (next, _) = self.waiting.pop_front().expect("it has a front");
            self.running += 1;
            next.give(true);
        }
    }

    fn stall(&mut self) {
        self.is_stalled = true;
        self.waiting.drain(..).for_each(|(verdict, _)| verdict.give(false));
    }
}

impl Lanes {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An ordinary attempt has its place at once, because the cluster knows that one is free.
    pub fn enter(self: &Arc<Lanes>, held: &HeldTask) -> Ticket {
        let (mut state, verdict) = (self.lock(), Arc::<Verdict>::default());
        let is_closed = state.is_closed;
        let lane = state.lanes.entry(held.slot).or_default();
        match held.terms.ahead {
            None => {
                (lane.running, lane.is_stalled) = (lane.running + 1, false);
                verdict.give(true);
            }
            Some(_) if is_closed || lane.is_stalled => verdict.give(false),
            Some(ahead) => {
                lane.waiting.push_back((verdict.clone(), ahead.places));
                lane.admit();
            }
        }
        Ticket { lanes: self.clone(), lane: held.slot, verdict, has_left: OnceLock::new() }
    }

    /// No attempt that was assigned ahead gets a place from now on.
    pub fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        state.lanes.values_mut().for_each(Lane::stall);
    }
}

/// An attempt's place in its lane, or in the queue for one, until `leave` or the drop.
pub(crate) struct Ticket {
    lanes: Arc<Lanes>,
    lane: Option<u32>,
    verdict: Arc<Verdict>,
    has_left: OnceLock<()>,
}

impl Ticket {
    /// Returns true once it has a place, and false if it must go back. Cancel-safe.
    pub async fn turn(&self) -> bool {
        poll_fn(|cx| {
            self.verdict.waker.register(cx.waker());
            self.verdict.may_start.get().copied().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Passes its place on. Further calls do nothing.
    pub fn leave(&self) {
        self.leave_after(|_| ());
    }

    /// As `leave`, for an attempt that goes back.
    pub fn give_back(&self) {
        // A refusal may be older than the ordinary attempt that has ended the stall.
        let is_refused = self.verdict.may_start.get() == Some(&false);
        self.leave_after(if is_refused { |_| () } else { Lane::stall });
    }

    fn leave_after(&self, change: fn(&mut Lane)) {
        if self.has_left.set(()).is_err() {
            return;
        }
        let mut state = self.lanes.lock();
        let lane = state.lanes.get_mut(&self.lane).expect("it has entered");
        change(lane);
        match self.verdict.may_start.get() {
            Some(true) => lane.running -= 1,
            Some(false) => {}
            None => lane.waiting.retain(|(other, _)| !Arc::ptr_eq(other, &self.verdict)),
        }
        lane.admit();
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave();
    }
}
