//! One HTTP/2 connection: its bounds, its end.
//!
//! Invariants: calls, windows and heads are bounded; a client that is gone, idle or does not read is
//! found; every task of the connection ends with it.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use bessemer_seam::cpu::Step;
use http::Request;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::calls::{Calls, Verdict};
use super::door::Door;
use super::gather::Gathered;
use crate::client_address::ClientAddress;
use crate::listen::{Closing, HEAD_BYTES_MAX};
use crate::wire::Wire;

/// Calls at once on one connection; the client keeps the next ones back.
const CALLS_MAX: u32 = 250;
/// Bytes of one call, and of all, that may wait here to be read.
const CALL_WINDOW_BYTES: u32 = 256 << 10;
const WINDOW_BYTES: u32 = 1 << 20;
/// Bytes of one answer that wait to be sent.
const SEND_BYTES_MAX: usize = 256 << 10;
/// How often a silent client is asked whether it is there, and how long it may take to say so. A
/// consumer that vanished holds its messages for so long.
const PING_PERIOD: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(10);

impl Door {
    /// Serves gRPC on `wire` until the client leaves, is idle for long, or `closing` changes; then
    /// calls under way end first.
    pub async fn serve(
        self: Arc<Self>,
        wire: Wire,
        address: ClientAddress,
        mut closing: Closing,
    ) -> Result<(), hyper::Error> {
        let options = self.options().clone();
        let calls = Calls::new(Instant::now());
        let answer = {
            let calls = calls.clone();
            service_fn(move |request: Request<Incoming>| {
                let (door, call) = (self.clone(), calls.open());
                let mut request = request.map(Body::new);
                request.extensions_mut().insert(address.clone());
                async move { Ok::<_, Infallible>(door.answer(request, call).await) }
            })
        };
        let tasks = Tasks::default();
        let wire = Gathered::new(wire);
        let connection = http2::Builder::new(tasks.clone())
            .timer(TokioTimer::new())
            .max_concurrent_streams(CALLS_MAX)
            .initial_stream_window_size(CALL_WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_send_buf_size(SEND_BYTES_MAX)
            .max_header_list_size(HEAD_BYTES_MAX as u32)
            .keep_alive_interval(PING_PERIOD)
            .keep_alive_timeout(PING_TIMEOUT)
            .serve_connection(TokioIo::new(wire.clone()), answer);
        tokio::pin!(connection);
        let alarm = sleep_until(Instant::now() + options.head_timeout);
        tokio::pin!(alarm);
        let mut leaving = false;
        loop {
            let work = poll_fn(|cx| {
                let ended = connection.as_mut().poll(cx);
                wire.send(cx);
                ended
            });
            tokio::select! {
                ended = work => return ended,
                _ = closing.changed(), if !leaving => {
                    leaving = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = alarm.as_mut() => match calls.judge(&options, Instant::now()) {
                    Verdict::LookAgain(at) => alarm.as_mut().reset(at),
                    // It was told, and neither left nor asked for more.
                    Verdict::Idle if leaving => return Ok(()),
                    Verdict::Idle => {
                        leaving = true;
                        connection.as_mut().graceful_shutdown();
                        alarm.as_mut().reset(Instant::now() + options.drain_timeout);
                    }
                    Verdict::Stalled => return Ok(()),
                },
            }
        }
    }
}

/// The calls' tasks. Dropped with the connection, it ends those that are left.
#[derive(Clone, Default)]
struct Tasks {
    running: Arc<Mutex<JoinSet<()>>>,
}

impl<F> Executor<F> for Tasks
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, task: F) {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        // Only what runs is kept.
        while running.try_join_next().is_some() {}
        running.spawn(Step::Parse.during(Box::pin(task)));
    }
}
