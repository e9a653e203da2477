//! Keeps scans off the write path: a node runs one slice of one scan at a time, on a blocking thread.
//!
//! Invariants: projects take turns, however many scans each has; while the node applies writes, all
//! slices together run for about one part in `SHARE` of the time; a slice keeps its turn until it
//! ends, even if its request is dropped.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::{NotDone, ProjectId};
use futures_channel::oneshot;

use crate::failure::ServiceError;
use crate::race::{First, race};
use crate::service::Service;

const SHARE: u32 = 8;
/// Debt that causes no pause, so that an occasional short scan is not delayed.
const BURST: Duration = Duration::from_millis(400);
/// A slice that took longer was mostly waiting for the disk or the CPU.
const CHARGE_MAX: Duration = Duration::from_millis(50);
/// Slices of one project that wait. Each holds a frozen view.
const WAITING_MAX: usize = 64;

#[derive(Clone, Default)]
pub(crate) struct Pacer(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Whether a `Turn` exists.
    is_taken: bool,
    /// In the order in which projects are served. No project's list is empty.
    waiting: VecDeque<(ProjectId, VecDeque<oneshot::Sender<Turn>>)>,
    /// When the slices so far are paid for, by `Runtime::elapsed`.
    paid_at: Duration,
    /// The sum of the groups' applied indexes when the last slice started.
    applied: u64,
}

/// The right to run a slice. Dropping it passes it on.
struct Turn(Option<Pacer>);

impl Pacer {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if too many slices of the project wait.
    fn enqueue(&self, project: &ProjectId) -> Option<oneshot::Receiver<Turn>> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        match state.waiting.iter_mut().find(|(owner, _)| owner == project) {
            Some((_, senders)) => {
                senders.retain(|sender| !sender.is_canceled());
                if senders.len() >= WAITING_MAX {
                    return None;
                }
                senders.push_back(sender);
            }
            None => state.waiting.push_back((project.clone(), [sender].into())),
        }
        let was_taken = std::mem::replace(&mut state.is_taken, true);
        drop(state);
        if !was_taken {
            self.pass_turn();
        }
        Some(receiver)
    }

    fn pass_turn(&self) {
        while let Some(sender) = self.next_waiting() {
            let Err(mut unwanted) = sender.send(Turn(Some(self.clone()))) else { return };
            drop(unwanted.0.take());
        }
    }

    fn next_waiting(&self) -> Option<oneshot::Sender<Turn>> {
        let mut state = self.state();
        state.is_taken = !state.waiting.is_empty();
        let (project, mut senders) = state.waiting.pop_front()?;
        let next = senders.pop_front();
        if !senders.is_empty() {
            state.waiting.push_back((project, senders));
        }
        next
    }

    fn pause(&self, now: Duration) -> Duration {
        self.state().paid_at.saturating_sub(now + BURST)
    }

    /// A slice is free if nothing was applied since the one before.
    fn charge(&self, started: Duration, ended: Duration, applied: u64) {
        let mut state = self.state();
        if std::mem::replace(&mut state.applied, applied) != applied {
            let cost = ended.saturating_sub(started).min(CHARGE_MAX) * SHARE;
            state.paid_at = state.paid_at.max(started) + cost;
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(pacer) = self.0.take() {
            pacer.pass_turn();
        }
    }
}

impl Service {
    /// Runs one slice of a scan, which should take a few milliseconds. Fails with `Overloaded` if
    /// the project has too many scans, or if its turn does not come within the request timeout.
    pub(crate) async fn paced<T: Send + 'static>(
        &self,
        project: &ProjectId,
        slice: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let overloaded = || ServiceError::NotDone(NotDone::Overloaded);
        let turn = pin!(self.pacer.enqueue(project).ok_or_else(overloaded)?);
        let mut timeout = self.runtime.sleep(self.options.patience);
        let First::Left(Ok(turn)) = race(turn, timeout.as_mut()).await else {
            return Err(overloaded());
        };
        let pause = self.pacer.pause(self.runtime.elapsed());
        if !pause.is_zero() {
            self.runtime.sleep(pause).await;
        }
        let applied = self.statuses().map(|status| status.applied.0).sum();
        let (pacer, runtime) = (self.pacer.clone(), self.runtime.clone());
        let (sender, result) = oneshot::channel();
        self.runtime.spawn_blocking(Box::new(move || {
            let started = runtime.elapsed();
            let value = slice();
            pacer.charge(started, runtime.elapsed(), applied);
            drop(turn);
            sender.send(value).ok();
        }));
        result.await.map_err(|_| ServiceError::NotDone(NotDone::ShuttingDown))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn projects_take_turns_and_a_dropped_request_loses_none() {
        let pacer = Pacer::default();
        let enqueue = |project: &str| pacer.enqueue(&ProjectId::new(project));
        let running = enqueue("heavy").unwrap().try_recv().unwrap().expect("it is free");
        let mut heavy: Vec<_> = std::iter::from_fn(|| enqueue("heavy")).collect();
        assert_eq!(heavy.len(), WAITING_MAX);
        let mut other = enqueue("other").unwrap();
        drop(running);
        assert!(other.try_recv().unwrap().is_none());
        drop(heavy.remove(0));
        let running = other.try_recv().unwrap().expect("it goes before the rest");
        drop((heavy, running));
        assert!(!pacer.state().is_taken);
    }

    #[test]
    fn scans_get_a_share_of_a_busy_node_and_all_of_an_idle_one() {
        for (writes, expected_secs) in [(1, 39), (0, 5)] {
            let (pacer, mut now) = (Pacer::default(), Duration::ZERO);
            for slice in 1..=1000 {
                let started = now + pacer.pause(now);
                now = started + Duration::from_millis(5);
                pacer.charge(started, now, slice * writes);
            }
            assert_eq!(now.as_secs(), expected_secs);
        }
    }
}
