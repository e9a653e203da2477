//! Reports that a cluster is unavailable, once that has outlasted an election, and that it is back.
//!
//! A report is a `tracing` warning, or a line on standard error in a program without a subscriber.

use std::fmt::Display;
use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tracing::subscriber::NoSubscriber;

const REPORT_AFTER: Duration = Duration::from_secs(5);
const REPEAT_PERIOD: Duration = Duration::from_secs(60);

/// The failures of one client's requests since the last response that decided one.
#[derive(Default)]
pub struct Outage(Mutex<Option<Failures>>);

struct Failures {
    since: Instant,
    latest: Instant,
    reported_at: Option<Instant>,
}

impl Outage {
    /// Records that no node has served a request, which is going to be repeated.
    pub fn record_failure(&self, why: &dyn Display) {
        if let Some(lasted) = self.fail_at(Instant::now()) {
            report(&format!("the cluster has been unavailable for {} s: {why}", lasted.as_secs()));
        }
    }

    /// Records that a node has decided a request.
    pub fn end(&self) {
        if let Some(lasted) = self.end_at(Instant::now()) {
            report(&format!("the cluster is available again after {} s", lasted.as_secs()));
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Failures>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how long the outage has lasted, if a report is due.
    fn fail_at(&self, now: Instant) -> Option<Duration> {
        let mut state = self.lock();
        // Two failures with a long silence between them do not show an outage.
        state.take_if(|it| it.reported_at.is_none() && now > it.latest + REPEAT_PERIOD);
        let failures = state.get_or_insert(Failures { since: now, latest: now, reported_at: None });
        failures.latest = now;
        let due = failures.reported_at.map(|at| at + REPEAT_PERIOD);
        if now < due.unwrap_or(failures.since + REPORT_AFTER) {
            return None;
        }
        failures.reported_at = Some(now);
        Some(now - failures.since)
    }

    /// Returns how long the outage has lasted, if it was reported.
    fn end_at(&self, now: Instant) -> Option<Duration> {
        self.lock().take().filter(|it| it.reported_at.is_some()).map(|it| now - it.since)
    }
}

fn report(text: &str) {
    if tracing::dispatcher::get_default(|dispatch| dispatch.is::<NoSubscriber>()) {
        // There is nowhere to report a failure.
        let _ = writeln!(std::io::stderr(), "bessemer: {text}");
    } else {
        tracing::warn!("{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_is_not_reported_and_an_outage_once_a_minute() {
        let (outage, start) = (Outage::default(), Instant::now());
        let at = |secs| start + Duration::from_secs(secs);
        let fail = |secs| outage.fail_at(at(secs)).map(|lasted| lasted.as_secs());
        assert_eq!([fail(0), fail(4)], [None, None]);
        assert_eq!(outage.end_at(at(4)), None);
        let reports = [10, 100, 105, 164, 165].map(fail);
        assert_eq!(reports, [None, None, Some(5), None, Some(65)]);
        assert_eq!(outage.end_at(at(170)), Some(Duration::from_secs(70)));
        assert!(!outage.is_open());
    }
}
