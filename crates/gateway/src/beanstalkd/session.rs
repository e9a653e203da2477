//! The state of a connection that has its project, and the dispatch of its commands.

use bessemer_model::{Action, Millis, NotDone, Priority};
use bessemer_service::{Peek, ServiceError};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

use super::access::Access;
use super::command::{Command, Verb};
use super::counters::Tubes;
use super::reply::{self, Reply};
use super::reservations::{Reservation, Reservations};
use super::reserve::Wait;
use super::retry::Retry;
use super::yaml::Yaml;
use crate::respond::Refusal;

pub(super) struct Session<'a> {
    pub access: Access<'a>,
    pub tubes: Tubes,
    pub reservations: Reservations,
}

impl<'a> Session<'a> {
    pub fn new(access: Access<'a>) -> Session<'a> {
        let tubes = Tubes::new(&access.listener.counters, &access.project);
        Session { access, tubes, reservations: Reservations::default() }
    }

    /// Executes a command other than `put`. A reserve watches `socket` for a close while it waits.
    pub async fn execute(
        &mut self,
        verb: Verb,
        command: Command,
        socket: &TcpStream,
    ) -> Result<Reply, Refusal> {
        self.tubes.count(verb);
        let wait = match command {
            Command::Reserve { timeout_s } => self.wait_of(timeout_s),
            _ => Wait::default(),
        };
        let mut retry = Retry::new(self.access.listener).renewed_at(wait.end);
        loop {
            match self.try_execute(verb, command.clone(), wait, socket).await {
                Err(refusal) if retry.allows(&refusal) => retry.pause().await,
                Err(Refusal::Service(ServiceError::NotDone(NotDone::ShuttingDown)))
                    if matches!(command, Command::Reserve { timeout_s: Some(_) }) =>
                {
                    return Ok(self.time_out_at_shutdown(wait).await);
                }
                result => return result,
            }
        }
    }

    async fn try_execute(
        &mut self,
        verb: Verb,
        command: Command,
        wait: Wait,
        socket: &TcpStream,
    ) -> Result<Reply, Refusal> {
        self.access.authenticate(verb).await?;
        match command {
            Command::Reserve { .. } => self.reserve(verb, wait, socket).await,
            Command::ReserveJob { job } => self.reserve_job(job).await,
            Command::Delete { job } => self.delete(job).await,
            Command::Touch { job } => {
                let action = |reservation| Action::Renew { reservation };
                self.change_own(verb, job, action, reply::TOUCHED).await
            }
            Command::Release { job, priority, delay_s } => {
                let (priority, delay) = (Some(Priority(priority)), seconds(delay_s));
                let action = move |reservation| Action::Release { reservation, priority, delay };
                self.change_own(verb, job, action, reply::RELEASED).await
            }
            Command::Bury { job, priority } => {
                let priority = Some(Priority(priority));
                let action = move |reservation| Action::Bury { reservation, priority };
                self.change_own(verb, job, action, reply::BURIED).await
            }
            Command::Kick { count_max } => self.kick(count_max).await,
            Command::KickJob { job } => self.kick_job(job).await,
            Command::PauseTube { tube, delay_s } => self.pause(tube, seconds(delay_s)).await,
            Command::Peek { job } => self.peek(job).await,
            Command::PeekReady => self.peek_next(verb, Peek::Ready).await,
            Command::PeekDelayed => self.peek_next(verb, Peek::Delayed).await,
            Command::PeekBuried => self.peek_next(verb, Peek::Buried).await,
            Command::Stats => self.stats().await,
            Command::StatsJob { job } => self.stats_job(job).await,
            Command::StatsTube { tube } => self.stats_tube(&tube).await,
            Command::ListTubes => self.list_tubes().await,
            Command::Use { tube } => {
                self.tubes.set_used(tube);
                Ok(Reply::line("USING", self.tubes.used()))
            }
            Command::ListTubeUsed => Ok(Reply::line("USING", self.tubes.used())),
            Command::Watch { tube } => match self.tubes.watch(tube) {
                true => Ok(Reply::line("WATCHING", self.tubes.watched().len())),
                false => Ok(reply::OVER_LIMIT),
            },
            Command::Ignore { tube } => match self.tubes.ignore(&tube) {
                true => Ok(Reply::line("WATCHING", self.tubes.watched().len())),
                false => Ok(reply::NOT_IGNORED),
            },
            Command::ListTubesWatched => Ok(Yaml::list(self.tubes.watched())),
            Command::Quit => Ok(reply::CLOSE),
        }
    }

    /// Counts the jobs whose time to run has ended, and returns when the next one's does.
    pub fn count_timeouts(&mut self) -> Option<Instant> {
        let lapsed = self.reservations.take_lapsed();
        if lapsed > 0 {
            self.tubes.counts().timeouts += lapsed;
        }
        self.reservations.next_deadline()
    }

    /// Makes the connection's jobs ready again.
    pub async fn close(self) {
        let Session { access, tubes, reservations } = self;
        drop(tubes);
        let parts = |held: Reservation| (held.queue, held.message, held.id);
        let held: Vec<_> = reservations.into_delivered().map(parts).collect();
        access.listener.pipeline.service.abandon(&access.project, held).await;
    }
}

pub(super) fn seconds(seconds: u32) -> Millis {
    Millis::from_secs(seconds.into())
}

/// Completes at `deadline`, and never without one.
pub(super) async fn reach(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
