//! What the workers saw of their assignments, outside of the cluster. All times are true ones.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::work::HeldTask;

/// One start of a worker.
#[derive(Clone, Debug, Default)]
pub struct Boot {
    /// Its index in `WORKERS`.
    pub worker: usize,
    pub drained_at: Option<Duration>,
}

/// An assignment that was listed to a worker.
#[derive(Clone, Debug)]
pub struct Sighting {
    /// Its index in `Observed::boots`.
    pub boot: usize,
    /// As it was listed first.
    pub held: HeldTask,
    /// A list has said that it is cancelled, and it had not started by then.
    pub is_cancelled: bool,
    /// When the runner took it on, and when it had the job.
    pub taken_at: Option<Duration>,
    pub fetched_at: Option<Duration>,
    /// When it had its turn in its lane, and when its place was ready.
    pub turn_at: Option<Duration>,
    pub ready_at: Option<Duration>,
    /// When its return was first sent, or since when other reports had been in flight by then.
    pub returned_at: Option<Duration>,
}

#[derive(Clone, Debug)]
pub struct Run {
    /// Its index in `Observed::sightings`.
    pub sighting: usize,
    /// It ends at `Duration::MAX` while it runs.
    pub time: Range<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct Observed {
    pub boots: Vec<Boot>,
    pub sightings: Vec<Sighting>,
    /// In the order of their starts.
    pub runs: Vec<Run>,
}

/// Clones share their content.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Observed>>);

impl Ledger {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The task that was assigned ahead last, if it still waits on its worker.
    pub(super) fn newest_waiting(&self) -> Option<TaskId> {
        let observed = self.lock();
        let newest = observed.sightings.iter().rfind(|it| it.held.terms.ahead.is_some())?;
        newest.turn_at.or(newest.returned_at).is_none().then_some(newest.held.task)
    }
}
