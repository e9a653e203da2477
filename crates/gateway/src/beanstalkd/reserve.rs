//! `reserve`, `reserve-with-timeout` and `reserve-job`.

use std::pin::pin;
use std::time::Duration;

use bessemer_model::{NotDone, ReservedOne};
use bessemer_service::{Granted, ServiceError};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::command::Verb;
use super::jobs::job_id;
use super::reply::{self, Reply};
use super::reservations::Reservation;
use super::session::{Session, reach};
use crate::drain::Stage;
use crate::respond::Refusal;

/// The end of a job's time to run, during which its holder is not made to wait for another.
const SAFETY_MARGIN: Duration = Duration::from_secs(1);

/// How long a reserve waits for a job. Its retries keep these times.
#[derive(Clone, Copy, Default)]
pub(super) struct Wait {
    /// The earlier of the client's timeout and `margin_starts`.
    pub end: Option<Instant>,
    /// The start of the first safety margin among the connection's jobs.
    margin_starts: Option<Instant>,
}

impl Session<'_> {
    /// The wait of a reserve that arrives now.
    pub fn wait_of(&mut self, timeout_s: Option<u32>) -> Wait {
        let margin_starts = self.count_timeouts().map(|deadline| deadline - SAFETY_MARGIN);
        let timeout = timeout_s.map(|seconds| Instant::now() + Duration::from_secs(seconds.into()));
        Wait { end: timeout.into_iter().chain(margin_starts).min(), margin_starts }
    }

    pub async fn reserve(
        &mut self,
        verb: Verb,
        Wait { end, margin_starts }: Wait,
        socket: &TcpStream,
    ) -> Result<Reply, Refusal> {
        let cx = self.access.start(verb, "").await?;
        self.tubes.count_worker();
        // A stopping node hands out no more jobs, since it could not take their `delete`.
        if cx.service.shutting_down() {
            return Err(ServiceError::NotDone(NotDone::ShuttingDown).into());
        }
        if !self.reservations.make_room() {
            return Ok(reply::OVER_LIMIT);
        }
        let granted = {
            let tubes = &self.tubes;
            let until = pin!(async move {
                if end.is_none_or(|end| Instant::now() < end) {
                    let _waiting = tubes.wait();
                    tokio::select! {
                        () = reach(end) => {}
                        () = read_closed(socket) => {}
                    }
                }
            });
            cx.service.reserve_any(&cx.caller, &cx.project, tubes.watched(), until).await?
        };
        Ok(match granted {
            Some(granted) => self.deliver(granted),
            None if margin_starts.is_some_and(|at| at <= Instant::now()) => reply::DEADLINE_SOON,
            None => reply::TIMED_OUT,
        })
    }

    pub async fn reserve_job(&mut self, job: u64) -> Result<Reply, Refusal> {
        let cx = self.access.start(Verb::ReserveJob, "").await?;
        if !self.reservations.make_room() {
            return Ok(reply::OVER_LIMIT);
        }
        let Some((queue, message)) = self.locate(&cx, job).await? else {
            return Ok(reply::NOT_FOUND);
        };
        let granted = cx.service.reserve_by_id(&cx.caller, &cx.project, queue, message).await?;
        self.tubes.count_worker();
        Ok(self.deliver(granted))
    }

    /// Ends a `reserve-with-timeout` as if its tubes were paused, before the connection closes.
    pub async fn time_out_at_shutdown(&mut self, wait: Wait) -> Reply {
        tokio::select! {
            () = reach(wait.end) => {}
            () = self.access.listener.pipeline.drain.reached(Stage::Closing) => {}
        }
        let is_deadline_soon = wait.margin_starts.is_some_and(|at| at <= Instant::now());
        if is_deadline_soon { reply::DEADLINE_SOON } else { reply::TIMED_OUT }
    }

    fn deliver(&mut self, granted: Granted) -> Reply {
        let ReservedOne { queue, time_to_run, message } = granted.reserved;
        let (job, time_to_run) = (job_id(message.id), Duration::from_millis(time_to_run.0));
        let held = Reservation { queue, message: message.id, id: message.reservation, time_to_run };
        self.reservations.insert(job, held);
        self.reservations.guard(job, granted.undo);
        Reply::job("RESERVED", job, message.body.as_deref().unwrap_or_default())
    }
}

/// Completes when the client has closed or half-closed, without reading pipelined commands.
async fn read_closed(socket: &TcpStream) {
    // The socket is not registered for priority data, so only a close satisfies this interest.
    let _closed = socket.ready(Interest::PRIORITY).await;
}
