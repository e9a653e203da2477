//! Tells one who waits that it is time, also when it was before he began to listen.
//!
//! Invariant: what was rung is heard once; of several rings before that, the last.

use std::future::poll_fn;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

/// Rung by anybody, heard by its one owner.
pub(crate) struct Bell<T> {
    state: Mutex<(Option<T>, Option<Waker>)>,
}

impl<T> Default for Bell<T> {
    fn default() -> Bell<T> {
        Bell { state: Mutex::new((None, None)) }
    }
}

impl<T> Bell<T> {
    pub fn ring(&self, word: T) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 = Some(word);
        if let Some(waker) = state.1.take() {
            waker.wake();
        }
    }

    /// What was rung since the last time, without waiting.
    pub fn take(&self) -> Option<T> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).0.take()
    }

    /// What was rung since the last time.
    pub async fn rung(&self) -> T {
        poll_fn(|cx| self.poll_rung(cx)).await
    }

    /// `rung`, for an owner who listens to several bells.
    pub fn poll_rung(&self, cx: &mut Context<'_>) -> Poll<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match state.0.take() {
            Some(word) => Poll::Ready(word),
            None => {
                state.1 = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}
