//! One beanstalkd connection: read a frame, execute it, write the reply.

use std::pin::pin;
use std::time::Duration;

use bessemer_tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use super::access::{Access, LOGIN_BYTES_MAX};
use super::command::Verb;
use super::decoder::Frame;
use super::input::Input;
use super::listen::Listener;
use super::reply::{self, Reply};
use super::session::{Session, reach};
use crate::client_address::ClientAddress;
use crate::drain::Stage;
use crate::limits::HeldBody;
use crate::respond::log;

/// The protocol's label in metrics.
pub(super) const PROTOCOL: &str = "beanstalkd";
/// From the first byte of a command to the last byte of its body, and for writing one reply.
/// There is no idle timeout: a worker is silent while it runs a job.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// From the start of a connection to its login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// At shutdown, a connection discards its input until the client is silent for this long.
const QUIET: Duration = Duration::from_millis(100);

/// Serves a connection until it ends, and releases its jobs.
pub(super) async fn serve(listener: &Listener, mut stream: Stream, address: ClientAddress) {
    let mut session = Access::bound(listener, &address).map(Session::new);
    exchange(listener, &mut stream, &address, &mut session).await;
    if let Some(session) = session {
        session.close().await;
    }
    // For TLS. The client may be gone.
    let _ = timeout(crate::tls::LINGER, stream.shutdown()).await;
    if listener.pipeline.drain.has_reached(Stage::Draining) {
        // Closing with unread commands causes a reset, which can destroy replies on their way. The
        // end of the drain bounds the loop.
        let mut unread = vec![0; 4 << 10];
        while matches!(timeout(QUIET, stream.read(&mut unread)).await, Ok(Ok(1..))) {}
    }
}

async fn exchange<'a>(
    listener: &'a Listener,
    stream: &mut Stream,
    address: &'a ClientAddress,
    session: &mut Option<Session<'a>>,
) {
    let (pipeline, mut input) = (&listener.pipeline, Input::default());
    // A command that has begun to arrive delays the close.
    let mut closes_at = Stage::Closing;
    let mut login_over = pin!(sleep(LOGIN_TIMEOUT));
    while !pipeline.drain.has_reached(Stage::Overdue) {
        let job_bytes_max = match session {
            Some(_) => listener.options.job_bytes_max,
            None => LOGIN_BYTES_MAX,
        };
        let deadline = session.as_mut().and_then(Session::count_timeouts);
        let next = tokio::select! {
            biased;
            () = &mut login_over, if session.is_none() => None,
            next = input.next(stream, &pipeline.bodies, job_bytes_max, TRANSFER_TIMEOUT) => next,
            () = reach(deadline) => continue,
            () = pipeline.drain.reached(closes_at) => {
                if input.is_idle() {
                    return;
                }
                closes_at = Stage::Overdue;
                continue;
            }
        };
        let Some((frame, budget)) = next else { return };
        closes_at = Stage::Closing;
        let started = Instant::now();
        let name = match &frame {
            Frame::Command(verb, _) => verb.word(),
            Frame::Put(..) | Frame::Dropped(_) => Verb::Put.word(),
            Frame::BadFormat | Frame::UnknownCommand | Frame::Http => "malformed",
        };
        let result = match (frame, session.as_mut()) {
            (Frame::Command(Verb::Quit, _), _) => Ok(reply::CLOSE),
            (Frame::Http, _) => Ok(reply::UNKNOWN_COMMAND.and_close()),
            (Frame::Command(verb, command), Some(session)) => {
                session.execute(verb, command, stream.socket()).await
            }
            (Frame::Put(put, body), Some(session)) => {
                session.put(put, HeldBody::default().decoded(body, budget)).await
            }
            (Frame::Dropped(why), Some(session)) => Ok(session.put_dropped(why)),
            (Frame::BadFormat, Some(_)) => Ok(reply::BAD_FORMAT),
            (Frame::UnknownCommand, Some(_)) => Ok(reply::UNKNOWN_COMMAND),
            (Frame::Put(_, body), None) => {
                Access::log_in(listener, address, &body).await.map(|access| {
                    *session = Some(Session::new(access));
                    reply::LOGGED_IN
                })
            }
            (_, None) => {
                pipeline.auth().failed(name, false, address);
                Ok(reply::LOGIN_REQUIRED)
            }
        };
        let reply = result.unwrap_or_else(|refusal| {
            log(name, &refusal);
            listener.warn_of_missing_project(&refusal);
            if refusal.is_forbidden() {
                pipeline.auth().denied();
            }
            let reply = Reply::of(&refusal, name == Verb::Put.word());
            // Without a session, the refused command was a login.
            if session.is_some() { reply } else { reply.and_close() }
        });
        pipeline.record(PROTOCOL, name, reply.status, started.elapsed());
        let write = async {
            stream.write_all(&reply.bytes).await?;
            stream.flush().await
        };
        if !matches!(timeout(TRANSFER_TIMEOUT, write).await, Ok(Ok(()))) || reply.closes {
            return;
        }
        if let Some(session) = session {
            session.reservations.delivered();
        }
        // Pipelined commands that need no I/O must not keep the thread.
        tokio::task::coop::consume_budget().await;
    }
}
