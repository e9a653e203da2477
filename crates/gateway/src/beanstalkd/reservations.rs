//! The jobs that one connection has reserved, and when their time to run ends.
//!
//! The deadlines are this node's estimates. They decide `DEADLINE_SOON`; only the log decides
//! whether a reservation is current.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bessemer_model::{MessageId, QueueName, ReservationId};
use bessemer_service::Undo;
use tokio::time::Instant;

/// Jobs that one connection may hold. A further reserve gets `OUT_OF_MEMORY`.
const JOBS_MAX: usize = 10_000;
/// How long a job is remembered after its deadline, since log time can lag in an election.
const LAPSED_KEPT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(super) struct Reservation {
    pub queue: QueueName,
    pub message: MessageId,
    pub id: ReservationId,
    pub time_to_run: Duration,
}

#[derive(Default)]
pub(super) struct Reservations {
    /// By job id, with the deadline.
    jobs: BTreeMap<u64, (Reservation, Instant)>,
    /// The same jobs by deadline.
    deadlines: BTreeSet<(Instant, u64)>,
    /// Deadlines before this were reported by `take_lapsed`.
    counted_until: Option<Instant>,
    /// The job whose reply has not been written yet.
    unsent: Option<(u64, Undo)>,
}

impl Reservations {
    pub fn get(&self, job: u64) -> Option<&Reservation> {
        self.jobs.get(&job).map(|(reservation, _)| reservation)
    }

    /// Starts or restarts a job's time to run.
    pub fn insert(&mut self, job: u64, reservation: Reservation) {
        self.remove(job);
        let deadline = Instant::now() + reservation.time_to_run;
        self.deadlines.insert((deadline, job));
        self.jobs.insert(job, (reservation, deadline));
    }

    pub fn remove(&mut self, job: u64) -> Option<Reservation> {
        let (reservation, deadline) = self.jobs.remove(&job)?;
        self.deadlines.remove(&(deadline, job));
        Some(reservation)
    }

    /// Whether `take_lapsed` has yet to report a job's deadline.
    pub fn is_running(&self, job: u64) -> bool {
        self.jobs.get(&job).is_some_and(|(_, deadline)| Some(*deadline) >= self.counted_until)
    }

    /// Forgets lapsed jobs, and returns whether there is room for another.
    pub fn make_room(&mut self) -> bool {
        while let Some(&(deadline, job)) = self.deadlines.first() {
            let kept = if self.jobs.len() < JOBS_MAX { LAPSED_KEPT } else { Duration::ZERO };
            if Instant::now() < deadline + kept {
                break;
            }
            self.remove(job);
        }
        self.jobs.len() < JOBS_MAX
    }

    /// How many deadlines have passed since the last call.
    pub fn take_lapsed(&mut self) -> u64 {
        let now = Instant::now();
        let lapsed = self.running().take_while(|deadline| *deadline < now).count();
        self.counted_until = Some(now);
        lapsed as u64
    }

    /// The earliest deadline that had not passed at the last `take_lapsed`.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.running().next()
    }

    fn running(&self) -> impl Iterator<Item = Instant> {
        let from = self.counted_until.map_or(Bound::Unbounded, |at| Bound::Included((at, 0)));
        self.deadlines.range((from, Bound::Unbounded)).map(|(deadline, _)| *deadline)
    }

    /// Undoes the reserve of `job` at the end of the connection, unless `delivered` is called.
    pub fn guard(&mut self, job: u64, undo: Undo) {
        self.unsent = Some((job, undo));
    }

    /// The last reply was written.
    pub fn delivered(&mut self) {
        if let Some((_, undo)) = self.unsent.take() {
            undo.delivered();
        }
    }

    /// The jobs that the client received.
    pub fn into_delivered(mut self) -> impl Iterator<Item = Reservation> {
        if let Some((job, _undo)) = self.unsent.take() {
            self.remove(job);
        }
        self.jobs.into_values().map(|(reservation, _)| reservation)
    }
}
