//! Empty messages on a quiet response stream.
//!
//! Proxies such as nginx and AWS ALB close a stream that carries no data for about a minute, and
//! do not count HTTP/2 PING frames as data.
//! Invariant: an open stream that is being read yields a message at least every `2 * PERIOD`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Status;
use tonic::codegen::tokio_stream::Stream;

use super::gate::Gate;

const PERIOD: Duration = Duration::from_secs(5);

/// A stream whose default message means nothing to clients: all its fields are lists.
pub(super) struct KeptAlive<S> {
    stream: S,
    timer: Interval,
    timer_gate: Gate,
    /// Whether `stream` yielded a message since the last tick.
    active: bool,
}

impl<S> KeptAlive<S> {
    pub fn new(stream: S) -> KeptAlive<S> {
        let mut timer = interval_at(Instant::now() + PERIOD, PERIOD);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        KeptAlive { stream, timer, timer_gate: Gate::new(), active: false }
    }
}

impl<T: Default, S: Stream<Item = Result<T, Status>> + Unpin> Stream for KeptAlive<S> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if let Poll::Ready(item) = Pin::new(&mut this.stream).poll_next(cx) {
            this.active = true;
            return Poll::Ready(item);
        }
        loop {
            ready!(this.timer_gate.poll(cx, |cx| this.timer.poll_tick(cx)));
            if !std::mem::take(&mut this.active) {
                return Poll::Ready(Some(Ok(T::default())));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio::time::timeout;
    use tonic::codegen::tokio_stream::StreamExt;
    use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_quiet_stream_gets_empty_messages() {
        let (sender, receiver) = mpsc::channel::<Result<u8, Status>>(1);
        let mut stream = KeptAlive::new(ReceiverStream::new(receiver));
        for _ in 0..10 {
            sender.send(Ok(7)).await.unwrap();
            assert_eq!(stream.next().await.unwrap().unwrap(), 7);
            assert!(timeout(PERIOD / 3, stream.next()).await.is_err(), "the stream is busy");
        }
        for _ in 0..10 {
            let next = timeout(2 * PERIOD, stream.next()).await.expect("a keep-alive");
            assert_eq!(next.unwrap().unwrap(), 0);
        }
        drop(sender);
        assert!(stream.next().await.is_none());
    }
}
