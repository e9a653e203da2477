//! Holds back the messages of queue triggers until their batch is full, or its wait is over.
//!
//! Log time advances only with entries, so the placer adds the time that has elapsed since it last
//! saw log time change.

use std::time::Duration;

use bessemer_engine::read_queues::ReadyQueue;
use bessemer_model::Millis;

#[derive(Default)]
pub(crate) struct QueueWindows {
    /// The newest log time, and when it was first seen, by the runtime's `elapsed`.
    seen: (Millis, Duration),
    /// When the first window ends, by the runtime's `elapsed`.
    due: Option<Duration>,
}

impl QueueWindows {
    /// Removes the queues whose batches are still filling.
    pub fn hold_back(&mut self, queues: &mut Vec<ReadyQueue>, log_time: Millis, elapsed: Duration) {
        if self.seen.0 != log_time {
            self.seen = (log_time, elapsed);
        }
        let now = log_time.after(Millis(elapsed.saturating_sub(self.seen.1).as_millis() as u64));
        queues.retain(|queue| {
            let Some(until) = queue.fills_until(now) else { return true };
            let due = elapsed + Duration::from_millis(until.0 - now.0);
            self.due = Some(self.due.map_or(due, |first| first.min(due)));
            false
        });
    }

    /// The time until the first window ends that was seen since the last call.
    pub fn take_remaining(&mut self, elapsed: Duration) -> Option<Duration> {
        self.due.take().map(|due| due.saturating_sub(elapsed))
    }
}
