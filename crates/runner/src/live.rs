//! What a worker writes while it runs, told bit by bit: so any node can show it, and it is not lost with the
//! machine.
//!
//! Not here: what is left when the worker has ended (`attempt.rs`).
//! Invariants: one part is told after the other, each once; what is skipped is too old to be kept, so that
//! the end of a log is never without its beginning.

use std::time::Duration;

use bessemer_model::limits::{
    LOG_BYTES_PER_SECOND, LOG_PART_BYTES_MAX, RUNNER_LOG_BYTES_PER_SECOND,
};
use bessemer_model::text::partial_end;
use bessemer_model::work::Event;
use bessemer_seam::BoxFuture;

use crate::backend::{LogPart, Place};
use crate::report::Reporter;
use crate::runner::Shared;

/// Between two looks at a log that has nothing new: what is written after a silence is told as soon.
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// Between two parts of a log at least: each costs the cluster an entry.
const TELL_PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct Live<'a> {
    shared: &'a Shared,
    reporter: &'a Reporter,
    /// The most attempts that divide the log rate of its slot.
    concurrency: u32,
    /// Bytes that were told, or skipped.
    told: u64,
    /// Bytes that may be told now: grows with time, up to one part.
    allowed: usize,
    allowed_at: Duration,
    /// A part that nobody may have heard yet.
    telling: Option<BoxFuture<'a, ()>>,
    pause: BoxFuture<'static, ()>,
}

impl<'a> Live<'a> {
    pub fn new(shared: &'a Shared, reporter: &'a Reporter, concurrency: u32) -> Live<'a> {
        Live {
            shared,
            reporter,
            concurrency,
            told: 0,
            allowed: LOG_PART_BYTES_MAX,
            allowed_at: shared.runtime.elapsed(),
            telling: None,
            pause: shared.runtime.sleep(LOOK_PERIOD),
        }
    }

    /// Waits until it is time to look. Cancel-safe.
    pub async fn due(&mut self) {
        if let Some(telling) = &mut self.telling {
            telling.await;
            self.telling = None;
        }
        (&mut self.pause).await;
    }

    /// Begins to tell what is new. To be called when it is due.
    pub async fn look(&mut self, place: &mut dyn Place) {
        self.allow();
        let LogPart { from, mut bytes } = place.log_from(self.told, self.allowed).await;
        // What follows may be skipped, or lost with this machine.
        bytes.truncate(bytes.len() - partial_end(&bytes));
        let period = if bytes.is_empty() { LOOK_PERIOD } else { TELL_PERIOD };
        self.pause = self.shared.runtime.sleep(period);
        if !bytes.is_empty() {
            self.told = from + bytes.len() as u64;
            self.allowed = self.allowed.saturating_sub(bytes.len());
            self.telling = Some(Box::pin(self.reporter.tell(vec![Event::Logged { from, bytes }])));
        }
    }

    fn allow(&mut self) {
        let attempts = self.shared.offer.slots.saturating_mul(self.concurrency).max(1) as usize;
        let per_second = LOG_BYTES_PER_SECOND.min(RUNNER_LOG_BYTES_PER_SECOND / attempts);
        let now = self.shared.runtime.elapsed();
        let passed_ms = now.saturating_sub(self.allowed_at).as_millis() as usize;
        let more = per_second.saturating_mul(passed_ms) / 1000;
        (self.allowed, self.allowed_at) = ((self.allowed + more).min(LOG_PART_BYTES_MAX), now);
    }

    /// Waits until what it told was heard; gives the byte from which on nothing was told.
    pub async fn end(self) -> u64 {
        if let Some(telling) = self.telling {
            telling.await;
        }
        self.told
    }
}
