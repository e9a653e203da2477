//! The handle through which a process drains a runner and sees whether it is idle.
//!
//! Invariant: once `is_drained` holds, the runner starts no worker, so stopping it interrupts none.

use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures_util::task::AtomicWaker;

/// Shared by one runner and its process.
#[derive(Default)]
pub struct Activity {
    state: Mutex<State>,
    changed: AtomicWaker,
}

#[derive(Default)]
struct State {
    request: Request,
    /// The cluster has recorded that the runner is stopping.
    is_withdrawn: bool,
    /// Attempts whose code has started and not ended.
    running: usize,
    /// From the runner's start until it is drained or stops.
    may_start: bool,
    idle_since: Option<Duration>,
}

/// What the process has asked of its runner. Each request includes the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Request {
    #[default]
    Run,
    Drain,
    Interrupt,
}

/// Counts an attempt as running until it is dropped.
pub(crate) struct Running<'a>(&'a Activity);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.lock().running -= 1;
    }
}

impl Activity {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the runner withdraw its slots for good and finish the tasks that it was assigned. It
    /// renews its lease until it is stopped.
    pub fn drain(&self) {
        self.request(Request::Drain);
    }

    /// Ends a drain early: each task gets SIGTERM and `KILL_TIME` to exit, and is then given back.
    /// Wait for `is_withdrawn` first, or the tasks count as lost and may return to this runner.
    pub fn interrupt(&self) {
        self.request(Request::Interrupt);
    }

    fn request(&self, request: Request) {
        {
            let mut state = self.lock();
            state.request = state.request.max(request);
        }
        self.changed.wake();
    }

    /// Whether the cluster has recorded the drain.
    pub fn is_withdrawn(&self) -> bool {
        self.lock().is_withdrawn
    }

    /// Whether the code of any task is running. Unlike `is_drained`, it does not wait for reports.
    pub fn is_running(&self) -> bool {
        self.lock().running > 0
    }

    /// Whether a requested drain is complete.
    pub fn is_drained(&self) -> bool {
        let state = self.lock();
        state.request != Request::Run && !state.may_start
    }

    /// Since when it has had no task, by the runtime's `elapsed`. `None` while it has one, and
    /// before it has joined.
    pub fn idle_since(&self) -> Option<Duration> {
        self.lock().idle_since
    }

    /// Whether it is draining, or has been told to stop.
    pub(crate) fn is_stopping(&self) -> bool {
        let state = self.lock();
        state.request != Request::Run || !state.may_start
    }

    pub(crate) fn start(&self) {
        let mut state = self.lock();
        state.may_start = state.request == Request::Run;
    }

    pub(crate) fn finish(&self) {
        self.lock().may_start = false;
    }

    pub(crate) fn set_withdrawn(&self) {
        self.lock().is_withdrawn = true;
    }

    pub(crate) fn running(&self) -> Running<'_> {
        self.lock().running += 1;
        Running(self)
    }

    pub(crate) fn set_idle(&self, is_idle: bool, now: Duration) {
        let mut state = self.lock();
        state.idle_since = is_idle.then(|| state.idle_since.unwrap_or(now));
    }

    /// The newest request, as soon as it is another one than `known`. Cancel-safe.
    pub(crate) async fn request_after(&self, known: Request) -> Request {
        poll_fn(|cx| {
            self.changed.register(cx.waker());
            let newest = self.lock().request;
            if newest == known { Poll::Pending } else { Poll::Ready(newest) }
        })
        .await
    }
}
