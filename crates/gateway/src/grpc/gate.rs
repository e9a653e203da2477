//! Of the things that a stream waits for, only those are looked at that have woken it.
//!
//! With hundreds of streams, what each has lies in no cache of the processor by the time it is woken, and a look at
//! something that has nothing new costs as much as a message (decision 0024).
//! Invariant: what is behind a gate is polled after each time that it wakes, and after each time that it was ready.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// In front of one future or stream.
pub(super) struct Gate {
    signal: Arc<Signal>,
    /// Of the signal.
    waker: Waker,
}

struct Signal {
    /// Set by whoever wakes, cleared by the task before it looks.
    is_open: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_open.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl Gate {
    /// An open one.
    pub fn new() -> Gate {
        let signal = Arc::new(Signal { is_open: AtomicBool::new(true), task: AtomicWaker::new() });
        Gate { waker: signal.clone().into(), signal }
    }

    /// Something else is behind it now, which the next `poll` looks at.
    pub fn open(&self) {
        self.signal.is_open.store(true, Ordering::Release);
    }

    /// What `poll` gives; it is not asked where it was pending and has not woken since.
    pub fn poll<T>(
        &self,
        cx: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.signal.task.register(cx.waker());
        if !self.signal.is_open.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.open();
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_woken_or_was_ready_is_looked_at() {
        let (gate, task) = (Gate::new(), Gate::new());
        let cx = Context::from_waker(&task.waker);
        // The waker that it was given, if it was asked.
        let look = |answer: Poll<()>| {
            let mut given = None;
            let _ = gate.poll(&cx, |cx| {
                given = Some(cx.waker().clone());
                answer
            });
            given
        };
        assert!(look(Poll::Ready(())).is_some());
        let waker = look(Poll::Pending).expect("there may be more");
        assert!(look(Poll::Pending).is_none());
        task.signal.is_open.store(false, Ordering::Release);
        waker.wake();
        assert!(task.signal.is_open.load(Ordering::Acquire), "the task is woken, too");
        assert!(look(Poll::Pending).is_some() && look(Poll::Pending).is_none());
        gate.open();
        assert!(look(Poll::Pending).is_some());
    }
}
