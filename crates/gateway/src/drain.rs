//! The stages in which a listener stops.
//!
//! Invariant: a request that a listener has begun to serve gets a response before its connection is
//! closed, if its protocol has one for the outcome and the client reads it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bessemer_model::NotDone;
use bessemer_service::ServiceError;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Connections that are taken from the kernel's queue after the stop has begun.
const BACKLOG_MAX: usize = 4096;

/// An upper bound for `drain_timeout` that is known only when the stop begins. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct DrainLimit(Arc<OnceLock<Duration>>);

impl DrainLimit {
    /// Call it before the shutdown signal. Only the first call counts.
    pub fn set(&self, limit: Duration) {
        self.0.get_or_init(|| limit);
    }

    pub(crate) fn apply(&self, timeout: Duration) -> Duration {
        self.0.get().map_or(timeout, |limit| timeout.min(*limit))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Stage {
    #[default]
    Serving,
    /// No new connections. An idle one stays open, since a request may be on its way.
    Draining,
    /// Connections close between requests.
    Closing,
    /// Unfinished requests get an error.
    Overdue,
}

/// The stage of one listener.
#[derive(Default)]
pub(crate) struct Drain {
    stage: watch::Sender<Stage>,
}

impl Drain {
    pub fn has_reached(&self, stage: Stage) -> bool {
        *self.stage.borrow() >= stage
    }

    pub async fn reached(&self, stage: Stage) {
        // It cannot fail while `self` holds the sender.
        let _ = self.stage.subscribe().wait_for(|now| *now >= stage).await;
    }

    /// The result of `work`; `None` if it is still pending at `Overdue`. The caller pins it, so
    /// that this future does not hold a second copy.
    pub async fn in_time<F: Future>(&self, work: Pin<&mut F>) -> Option<F::Output> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.reached(Stage::Overdue) => None,
        }
    }

    /// Enters `Draining` now, `Closing` after `idle`, and `Overdue` after `timeout`. A quarter of
    /// `timeout` later it aborts the connections that are left, and returns their number.
    pub async fn run(
        &self,
        connections: &mut JoinSet<()>,
        idle: Duration,
        timeout: Duration,
    ) -> usize {
        let started = Instant::now();
        let end = timeout + timeout / 4;
        for (stage, until) in
            [(Stage::Draining, idle), (Stage::Closing, timeout), (Stage::Overdue, end)]
        {
            self.stage.send_replace(stage);
            let closed = async { while connections.join_next().await.is_some() {} };
            let _ = timeout_at(started + until, closed).await;
        }
        let left = connections.len();
        connections.shutdown().await;
        left
    }
}

/// The error of a request that is unfinished at `Overdue`.
pub(crate) fn overdue(may_be_applied: bool) -> ServiceError {
    if may_be_applied {
        ServiceError::Unknown
    } else {
        ServiceError::NotDone(NotDone::ShuttingDown)
    }
}

/// A listening socket that also hands out the connections that wait in the kernel at shutdown.
/// Closing it at once would reset them, although their clients may have sent a request.
pub(crate) struct Accepting<F> {
    /// `None` once `shutdown` has completed.
    listener: Option<TcpListener>,
    /// The same socket after that: tokio's view of its readiness may be behind.
    backlog: Option<std::net::TcpListener>,
    backlog_left: usize,
    shutdown: Pin<Box<F>>,
}

impl<F: Future<Output = ()>> Accepting<F> {
    pub fn new(listener: TcpListener, shutdown: F) -> Accepting<F> {
        Accepting {
            listener: Some(listener),
            backlog: None,
            backlog_left: BACKLOG_MAX,
            shutdown: Box::pin(shutdown),
        }
    }

    /// `None` after shutdown, when no connection waits. Cancel-safe.
    pub async fn next(&mut self) -> Option<io::Result<(TcpStream, SocketAddr)>> {
        if let Some(listener) = &self.listener {
            tokio::select! {
                biased;
                () = self.shutdown.as_mut() => {}
                accepted = listener.accept() => return Some(accepted),
            }
            self.backlog = self.listener.take()?.into_std().ok();
        }
        self.backlog_left = self.backlog_left.checked_sub(1)?;
        let (stream, address) = self.backlog.as_ref()?.accept().ok()?;
        let stream = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
        Some(stream.map(|stream| (stream, address)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_waits_at_shutdown_is_still_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut accepting = Accepting::new(listener, async {});
        assert_eq!(accepting.next().await.unwrap().unwrap().1, client.local_addr().unwrap());
        assert!(accepting.next().await.is_none());
    }
}
