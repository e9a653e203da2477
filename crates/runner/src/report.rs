//! Reports the events of one attempt through the runner's outbox.
//!
//! Invariant: a deferred start precedes the next event, and says how long ago it was.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::Millis;
use bessemer_model::work::{Event, HeldTask, Job, Report, Took};

use crate::outbox::{COST_MAX, Receipt};
use crate::runner::Shared;

pub(crate) struct Reporter {
    shared: Arc<Shared>,
    held: HeldTask,
    /// What the task's end costs the engine, beyond the report's own bytes.
    end_cost: usize,
    /// A start that is not reported yet, with its time by the runtime's `elapsed`.
    deferred: Mutex<Option<(Took, Duration)>>,
    /// The length of the logs of the attempt's earlier places.
    log_offset: AtomicU64,
}

impl Reporter {
    pub fn new(shared: &Arc<Shared>, held: &HeldTask) -> Reporter {
        let (shared, held) = (shared.clone(), held.clone());
        Reporter {
            shared,
            held,
            end_cost: COST_MAX,
            deferred: Mutex::default(),
            log_offset: 0.into(),
        }
    }

    /// Lets the end be merged with other reports, as far as the job's input allows: a retry or an
    /// `on_failure` copies it. The payload of a batch has several hundred bytes for each ack.
    pub fn set_job(&mut self, job: &Job) {
        let headers = job.headers.iter().map(|(name, value)| name.len() + value.len());
        let attributes = job.attributes.iter().map(|it| it.name.len() + it.value.len());
        self.end_cost = job.payload.len() + headers.chain(attributes).sum::<usize>();
    }

    fn deferred(&self) -> MutexGuard<'_, Option<(Took, Duration)>> {
        self.deferred.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that the worker has just started. The next `post` or `tell` reports it.
    pub fn defer_start(&self, took: Took) {
        *self.deferred() = Some((took, self.shared.runtime.elapsed()));
    }

    /// The attempt moves to another place, whose log follows these bytes.
    pub fn continue_log_after(&self, bytes: u64) {
        self.log_offset.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Reports up to 99 events in order, without waiting. `None` if there is nothing to report.
    pub fn post(&self, mut events: Vec<Event>) -> Option<Arc<Receipt>> {
        for event in &mut events {
            if let Event::Logged { from, .. } = event {
                *from += self.log_offset.load(Ordering::Relaxed);
            }
        }
        let start = self.deferred().take().map(|(took, at)| {
            Event::Running(Took { run: ms(self.shared.runtime.elapsed() - at), ..took })
        });
        let cost = events.iter().map(|event| self.cost(event)).sum();
        let HeldTask { task, attempt, incarnation, .. } = self.held;
        let runner = &self.shared.offer.runner;
        let report = |event| Report { task, attempt, runner: runner.clone(), incarnation, event };
        let reports: Vec<Report> = start.into_iter().chain(events).map(report).collect();
        (!reports.is_empty()).then(|| self.shared.outbox.post(reports, cost))
    }

    /// The same, and waits for the cluster's response. Whatever that is, nothing more can be done.
    pub async fn tell(&self, events: Vec<Event>) {
        if let Some(receipt) = self.post(events) {
            receipt.answered().await;
        }
    }

    fn cost(&self, event: &Event) -> usize {
        match event {
            Event::Preparing | Event::Running(_) => 0,
            Event::Awaiting(text) | Event::Pinned(text) => text.len(),
            Event::Logged { bytes, .. } => bytes.len(),
            Event::Ended(ran) => {
                let result = ran.result.as_ref().map_or(0, |it| it.body.len() + it.header_bytes());
                self.end_cost + ran.message.len() + result
            }
            // It may be the last attempt.
            Event::Lost | Event::LostBy(_) | Event::Unstarted(_) => self.end_cost,
        }
    }
}

/// To the nearest: steps are short.
pub(crate) fn ms(time: Duration) -> Millis {
    Millis((time.as_micros() as u64 + 500) / 1000)
}
