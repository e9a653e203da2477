//! Waking tasks: an event that any number of tasks wait for.
//!
//! Not here: data. Whoever notifies changes shared state first; whoever waits makes a listener
//! first, then looks at the state, then awaits the listener: nothing is missed in between.
//! Invariant: tasks are woken in the order in which they began to wait (no random choice).

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// Locks `mutex`; a panic elsewhere while it was held does not stop this node from stopping.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Something that happens again and again.
#[derive(Default)]
pub(crate) struct Event {
    /// Grows with each `notify`, under the lock of `waiting`.
    generation: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    last_number: u64,
    /// By listener, in ascending order.
    wakers: Vec<(u64, Waker)>,
}

impl Waiting {
    fn remove(&mut self, number: u64) {
        if let Ok(place) = self.wakers.binary_search_by_key(&number, |(number, _)| *number) {
            self.wakers.remove(place);
        }
    }
}

impl Event {
    /// Wakes everyone who listens now.
    pub fn notify(&self) {
        let mut waiting = lock(&self.waiting);
        self.generation.fetch_add(1, Ordering::SeqCst);
        // The usual single listener costs no allocation.
        let Some(last) = waiting.wakers.pop() else { return };
        let earlier: Vec<_> = waiting.wakers.drain(..).map(|(_, waker)| waker).collect();
        drop(waiting);
        earlier.into_iter().for_each(Waker::wake);
        last.1.wake();
    }

    /// A future that completes with the first `notify` after this call.
    pub fn listen(&self) -> Listener<'_> {
        Listener { event: self, seen: self.generation.load(Ordering::SeqCst), registered: None }
    }
}

/// Waits for one `notify`. Cancel-safe. Only its first poll takes a lock.
pub(crate) struct Listener<'a> {
    event: &'a Event,
    seen: u64,
    /// Its item in `Waiting::wakers`, until it is notified.
    registered: Option<(u64, Waker)>,
}

impl Listener<'_> {
    fn is_notified(&self) -> bool {
        self.event.generation.load(Ordering::SeqCst) > self.seen
    }
}

impl Future for Listener<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_notified() {
            return Poll::Ready(());
        }
        if self.registered.as_ref().is_some_and(|(_, waker)| waker.will_wake(cx.waker())) {
            return Poll::Pending;
        }
        let event = self.event;
        let mut waiting = lock(&event.waiting);
        if self.is_notified() {
            return Poll::Ready(());
        }
        if let Some((number, _)) = &self.registered {
            waiting.remove(*number);
        }
        waiting.last_number += 1;
        let item = (waiting.last_number, cx.waker().clone());
        waiting.wakers.push(item.clone());
        drop(waiting);
        self.registered = Some(item);
        Poll::Pending
    }
}

impl Drop for Listener<'_> {
    fn drop(&mut self) {
        if let Some((number, _)) = &self.registered
            && !self.is_notified()
        {
            lock(&self.event.waiting).remove(*number);
        }
    }
}

/// A flag that is set once, for ever.
#[derive(Default)]
pub(crate) struct Latch {
    set: std::sync::atomic::AtomicBool,
    event: Event,
}

impl Latch {
    pub fn set(&self) {
        self.set.store(true, Ordering::SeqCst);
        self.event.notify();
    }

    pub fn is_set(&self) -> bool {
        self.set.load(Ordering::SeqCst)
    }

    /// Completes once the flag is set.
    pub async fn wait(&self) {
        loop {
            let listener = self.event.listen();
            if self.is_set() {
                return;
            }
            listener.await;
        }
    }
}

/// `work`, unless `latch` is or becomes set first: then `None`.
pub(crate) async fn unless<T>(latch: &Latch, work: impl Future<Output = T>) -> Option<T> {
    let wait = std::pin::pin!(latch.wait());
    let work = std::pin::pin!(work);
    match futures_util::future::select(wait, work).await {
        futures_util::future::Either::Left(_) => None,
        futures_util::future::Either::Right((value, _)) => Some(value),
    }
}

/// `work`, or `None` after `limit`: the work is dropped then.
pub(crate) async fn within<T>(
    runtime: &dyn bessemer_seam::runtime::Runtime,
    limit: std::time::Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let work = std::pin::pin!(work);
    match futures_util::future::select(work, runtime.sleep(limit)).await {
        futures_util::future::Either::Left((value, _)) => Some(value),
        futures_util::future::Either::Right(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_notify_between_listen_and_await_is_not_missed() {
        let event = Event::default();
        let listener = event.listen();
        event.notify();
        assert_eq!(listener.now_or_never(), Some(()));
        assert_eq!(event.listen().now_or_never(), None);
    }

    #[test]
    fn a_dropped_listener_leaves_nothing_behind() {
        let event = Event::default();
        let mut listener = event.listen();
        assert_eq!((&mut listener).now_or_never(), None);
        drop(listener);
        assert!(lock(&event.waiting).wakers.is_empty());
    }

    #[test]
    fn a_latch_stays_set() {
        let latch = Arc::new(Latch::default());
        assert_eq!(latch.wait().now_or_never(), None);
        latch.set();
        assert_eq!(latch.wait().now_or_never(), Some(()));
        assert_eq!(unless(&latch, std::future::pending::<()>()).now_or_never(), Some(None));
    }
}
