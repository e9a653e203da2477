//! What processes lived through, as they saw it themselves: pauses, clocks that are off, slow disks.
//!
//! Not here: who did that to them (`faults`). So a run can show that such faults fired.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_seam::BoxFuture;
use bessemer_seam::runtime::Runtime;

use crate::runtime::{Life, NodeRuntime, Sim};

/// A ready task that runs this much later was held back.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// A healthy disk is done within 2 ms.
const SLOW_CALL_MIN: Duration = Duration::from_millis(5);
/// A node that is further off than this gives leadership away.
const WALL_OFF_MS_MIN: u64 = 500;
/// Twice the drift of a healthy clock.
const DRIFT_PPM_MIN: u128 = 1_000;
/// The least time over which a drift is measured.
const DRIFT_OVER: Duration = Duration::from_millis(100);

/// How often something was seen.
#[derive(Clone, Copy, Default, Debug)]
pub struct Seen {
    /// Lives whose tasks were held back, and went on.
    pub pauses: u64,
    /// Calls to a disk that took long, one after the other: a pause makes one.
    pub slow_calls: u64,
    /// Looks at a wall clock that was off.
    pub wall_off: u64,
    /// Looks at a clock that gained or lost since the look before.
    pub drifts: u64,
    /// Leaders that knew their successor after they were asked to hand over to it.
    pub transfers: u64,
}

/// Shared by all processes of a cluster.
#[derive(Clone, Default)]
pub struct Witness {
    seen: Arc<Mutex<Seen>>,
}

impl Witness {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn seen(&self) -> Seen {
        *self.lock()
    }

    pub fn transferred(&self) {
        self.lock().transfers += 1;
    }

    /// Gives `life` a task that is ready now and looks when it runs.
    pub fn expect_pause(&self, sim: &Sim, life: Life) {
        let (witness, sim, began) = (self.clone(), sim.clone(), sim.now());
        sim.clone().spawn(life, async move {
            witness.lock().pauses += u64::from(sim.now() - began >= PAUSE_MIN);
        });
    }

    /// A call to a disk took so long; the one before it was slow, or not. Tells whether this one was.
    pub fn disk_called(&self, took: Duration, was_slow: bool) -> bool {
        let is_slow = took >= SLOW_CALL_MIN;
        self.lock().slow_calls += u64::from(is_slow && was_slow);
        is_slow
    }
}

/// The runtime of one life, which compares its clocks with the truth whenever it looks at the wall.
pub struct Watched {
    own: NodeRuntime,
    truth: NodeRuntime,
    witness: Witness,
    /// Own and true time at the last look.
    last: Mutex<(Duration, Duration)>,
}

impl Watched {
    pub fn new(sim: &Sim, life: Life, witness: Witness) -> Watched {
        let (own, truth) = (sim.runtime(life), sim.runtime(Life::HARNESS));
        let last = Mutex::new((own.elapsed(), truth.elapsed()));
        Watched { own, truth, witness, last }
    }

    fn compare(&self, wall_ms: u64) {
        let now = (self.own.elapsed(), self.truth.elapsed());
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let (own, truth) = (now.0 - last.0, now.1 - last.1);
        let mut seen = self.witness.lock();
        seen.wall_off += u64::from(wall_ms.abs_diff(self.truth.wall_ms()) > WALL_OFF_MS_MIN);
        if truth >= DRIFT_OVER {
            let off_ppm = own.abs_diff(truth).as_nanos() * 1_000_000 / truth.as_nanos();
            seen.drifts += u64::from(off_ppm > DRIFT_PPM_MIN);
            *last = now;
        }
    }
}

impl Runtime for Watched {
    fn elapsed(&self) -> Duration {
        self.own.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        let wall_ms = self.own.wall_ms();
        self.compare(wall_ms);
        wall_ms
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.own.sleep(duration)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.own.spawn(task);
    }

    fn random(&self) -> u64 {
        self.own.random()
    }
}
