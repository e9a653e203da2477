//! `seam::runtime::Runtime` on tokio and the system's clocks.
//!
//! Not here: openraft's own runtime trait (`raft_runtime.rs`).
//! Invariant: a task spawned here ends by itself or when `stop` is called, never later.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_connection::random::random_bytes;
use bessemer_seam::BoxFuture;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::Runtime;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Builder;
use tokio::task::AbortHandle;

/// tokio's runtime on so many threads; with 0, on one for each core. A single one is the caller's, and hands no task to
/// another (decision 0028).
pub fn with_threads(threads: usize) -> std::io::Result<tokio::runtime::Runtime> {
    match if threads == 0 { cores() } else { threads } {
        1 => Builder::new_current_thread().enable_all().build(),
        several => Builder::new_multi_thread().worker_threads(several).enable_all().build(),
    }
}

/// Those that this process may use, by its affinity and its control group; at least one.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The process's runtime. Tasks run on the tokio runtime that was current at `new`.
pub struct TokioRuntime {
    handle: tokio::runtime::Handle,
    /// The tasks spawned here, with some that have ended; `None` after `stop`.
    tasks: Mutex<Option<Vec<AbortHandle>>>,
}

impl TokioRuntime {
    /// Must be called inside a tokio runtime.
    pub fn new() -> Arc<TokioRuntime> {
        Arc::new(TokioRuntime {
            handle: tokio::runtime::Handle::current(),
            tasks: Mutex::new(Some(Vec::new())),
        })
    }

    /// Drops every task spawned here at its next await.
    pub fn stop(&self) {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take();
        tasks.iter().flatten().for_each(AbortHandle::abort);
    }
}

impl Drop for TokioRuntime {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Runtime for TokioRuntime {
    fn elapsed(&self) -> Duration {
        if mutants::on(Mutant::ClockOfTheWall) {
            return Duration::from_millis(self.wall_ms());
        }
        // CLOCK_BOOTTIME counts the machine's sleep, which CLOCK_MONOTONIC (std's Instant) leaves
        // out: log time must not fall behind the world while a laptop's lid is closed.
        read_clock(ClockId::Boottime)
    }

    fn wall_ms(&self) -> u64 {
        // A clock before 1970 is a machine without a clock: log time then takes its peers'.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let task = self.handle.spawn(task).abort_handle();
        let mut guard = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(tasks) = &mut *guard else {
            drop(guard);
            return task.abort();
        };
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_finished());
            // As many spawns as there are tasks come before the next pass.
            tasks.reserve(tasks.len());
        }
        tasks.push(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        drop(self.handle.spawn_blocking(work));
    }

    fn random(&self) -> u64 {
        u64::from_le_bytes(random_bytes())
    }
}

/// What `clock` says, of those that count from zero.
pub fn read_clock(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().expect("such a clock is never negative")
}

#[cfg(test)]
mod tests {
    use super::*;
    use bessemer_connection::random::random_hex;

    #[test]
    fn tasks_run_on_as_many_threads_as_are_asked_for() {
        for (asked, threads) in [(1, 1), (3, 3), (0, cores())] {
            let runtime = with_threads(asked).unwrap();
            assert_eq!(runtime.metrics().num_workers(), threads);
            let ran_on = runtime.block_on(runtime.spawn(async { std::thread::current().id() }));
            assert_eq!(ran_on.unwrap() == std::thread::current().id(), threads == 1);
        }
    }

    #[tokio::test]
    async fn stop_ends_spawned_tasks() {
        let runtime = TokioRuntime::new();
        let (alive, mut ended) = tokio::sync::mpsc::channel::<()>(1);
        runtime.spawn(Box::pin(async move {
            let _alive = alive;
            std::future::pending::<()>().await;
        }));
        runtime.stop();
        // The channel closes when the task and its sender are dropped.
        let end = tokio::time::timeout(Duration::from_secs(10), ended.recv()).await;
        assert_eq!(end.expect("the task ends"), None);
    }

    #[tokio::test]
    async fn clocks_go_forward_and_numbers_differ() {
        let runtime = TokioRuntime::new();
        let before = runtime.elapsed();
        assert!(runtime.elapsed() >= before);
        assert!(runtime.wall_ms() > 1_600_000_000_000);
        assert_ne!(runtime.random(), runtime.random());
        assert_eq!(random_hex::<12>().len(), 24);
    }
}
