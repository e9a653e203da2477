//! A timer for a deadline that moves with every message and is seldom reached.
//!
//! A later deadline costs nothing: the timer is set again only when it fires too early.

use std::time::Duration;

use bessemer_seam::BoxFuture;
use bessemer_seam::runtime::Runtime;

/// The running timer, and when it fires by `Runtime::elapsed`.
#[derive(Default)]
pub(crate) struct Alarm(Option<(Duration, BoxFuture<'static, ()>)>);

impl Alarm {
    /// Completes once `duration` has passed since its first poll. Cancel-safe.
    pub async fn sleep(&mut self, runtime: &dyn Runtime, duration: Duration) {
        let deadline = runtime.elapsed() + duration;
        self.0.take_if(|(at, _)| *at > deadline);
        loop {
            let set = || (deadline, runtime.sleep(deadline.saturating_sub(runtime.elapsed())));
            self.0.get_or_insert_with(set).1.as_mut().await;
            if self.0.take().is_some_and(|(at, _)| at == deadline) {
                return;
            }
        }
    }
}
