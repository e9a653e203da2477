//! openraft's runtime: that of `openraft-rt-tokio`, with a cheaper watch channel, and with blocking
//! work on tokio's pool instead of a new thread for each call.

use std::io;
use std::time::Duration;

use bessemer_replica::WatchChannel;
use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime as Base;

#[derive(Debug)]
pub struct RaftRuntime(Base);

impl AsyncRuntime for RaftRuntime {
    type Watch = WatchChannel;

    type Instant = <Base as AsyncRuntime>::Instant;
    type JoinError = <Base as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Base as AsyncRuntime>::JoinHandle<T>;
    type Mpsc = <Base as AsyncRuntime>::Mpsc;
    type Mutex<T: OptionalSend + 'static> = <Base as AsyncRuntime>::Mutex<T>;
    type Oneshot = <Base as AsyncRuntime>::Oneshot;
    type Sleep = <Base as AsyncRuntime>::Sleep;
    type ThreadLocalRng = <Base as AsyncRuntime>::ThreadLocalRng;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = <Base as AsyncRuntime>::Timeout<R, F>;
    type TimeoutError = <Base as AsyncRuntime>::TimeoutError;

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let running = tokio::task::spawn_blocking(work);
        async { running.await.map_err(io::Error::other) }
    }

    fn new(threads: usize) -> RaftRuntime {
        RaftRuntime(Base::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, work: F) -> T {
        self.0.block_on(work)
    }

    fn spawn<F>(task: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        Base::spawn(task)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Base::is_panic(error)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Base::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Base::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        limit: Duration,
        work: F,
    ) -> Self::Timeout<R, F> {
        Base::timeout(limit, work)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        work: F,
    ) -> Self::Timeout<R, F> {
        Base::timeout_at(deadline, work)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Base::thread_rng()
    }
}
