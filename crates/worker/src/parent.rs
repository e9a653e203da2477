//! The parent process of a preloaded Python application, which forks the task processes.
//!
//! It is the process that ran the SDK's `describe`, below a keeper (crate `shim`). They exchange
//! lines over a socket. The parent sends `described` if it stays, and answers `start` with `started`.
//! It then gets `ready`, `stopping SIGNAL` and `exit`. The other side is `bessemer/_preload`.
//! Invariant: once a `Parent` is dropped, the keeper kills it and everything that it has started.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use bessemer_connection::exit::{Exit, ended};
use bessemer_runner::process::WorkerEgress;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Signal;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::output::status;

/// For the receivers of the worker's shutdown, and the parent's exit handlers.
const EXIT_TIME_MAX: Duration = Duration::from_secs(5);

pub struct Parent {
    keeper: Child,
    orders: OwnedWriteHalf,
    reports: Lines<BufReader<OwnedReadHalf>>,
    exit: Option<ExitStatus>,
}

impl Parent {
    /// `keeper` is the command `shim keep PROGRAM ...`. Unless `is_required`, the application
    /// decides whether its process stays.
    pub fn spawn(
        egress: &dyn WorkerEgress,
        mut keeper: Command,
        scratch: &Path,
        is_required: bool,
    ) -> io::Result<Self> {
        let (ours, its) = UnixStream::pair()?;
        let its = its.into_std()?;
        its.set_nonblocking(false)?;
        let guards = OwnedFd::from(bessemer_shim::listen_for_guards(scratch)?);
        let output = io::stderr().as_fd().try_clone_to_owned()?;
        let offer = json!({
            "guards": guards.as_raw_fd(),
            "output": output.as_raw_fd(),
            "is_required": is_required,
        });
        keeper.env("_BESSEMER_PRELOAD", offer.to_string()).env("PYTHONUNBUFFERED", "1");
        keeper.stdin(OwnedFd::from(its));
        // SAFETY: the calls between fork and exec neither allocate nor lock.
        unsafe {
            keeper.pre_exec(move || {
                fcntl_setfd(&guards, FdFlags::empty())?;
                Ok(fcntl_setfd(&output, FdFlags::empty())?)
            });
        }
        let (reports, orders) = ours.into_split();
        Ok(Parent {
            keeper: egress.spawn(keeper)?,
            orders,
            reports: BufReader::new(reports).lines(),
            exit: None,
        })
    }

    /// Waits until the parent has finished a step, or returns its exit status. The error says why
    /// its program could not be run. Cancel-safe.
    pub async fn next(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.exit.is_none() {
            let line = self.reports.next_line().await.ok().flatten();
            let raw = match line.as_deref().map(|line| line.split_once(' ')) {
                Some(Some(("unstarted", error))) => return Err(io::Error::other(error)),
                Some(Some(("exited", raw))) => raw.parse().ok(),
                Some(_) => return Ok(None),
                None => None,
            };
            // A keeper that is killed takes the parent with it.
            self.exit = Some(ExitStatus::from_raw(raw.unwrap_or(Signal::KILL.as_raw())));
        }
        Ok(self.exit)
    }

    /// Lets the parent start its own services, after which it forks.
    pub async fn start(&mut self, time_max: Duration) -> anyhow::Result<()> {
        self.send("start");
        let why = match timeout(time_max, self.next()).await.ok().transpose()? {
            Some(None) => return Ok(()),
            Some(Some(status)) => status.to_string(),
            None => format!("still starting after {time_max:?}; see --start-timeout-secs"),
        };
        Err(ended(Exit::Failure, format!("the application's parent process did not start ({why})")))
    }

    pub fn announce_ready(&self) {
        self.send("ready");
    }

    /// `signal` is a name such as `SIGTERM`.
    pub fn announce_stop(&self, signal: &str) {
        self.send(&format!("stopping {signal}"));
    }

    /// Cancel-safe.
    pub async fn exited(&mut self) -> ExitStatus {
        loop {
            if let Ok(Some(status)) = self.next().await {
                return status;
            }
        }
    }

    /// Lets the parent run its exit handlers, and then kills what is left.
    pub async fn stop(mut self) {
        self.send("exit");
        if timeout(EXIT_TIME_MAX, self.exited()).await.is_err() {
            status(&format!(
                "killing the application's parent process, which has not exited within \
                 {EXIT_TIME_MAX:?}"
            ));
        }
        self.kill().await;
    }

    /// Returns when the parent and all its descendants are gone.
    pub async fn kill(mut self) {
        drop(self.orders);
        if let Err(error) = self.keeper.wait().await {
            tracing::warn!(%error, "cannot wait for a shim process");
        }
    }

    /// The few short lines fit the socket's buffer, and `exited` reports a parent that is gone.
    fn send(&self, line: &str) {
        let _ = rustix::io::write(self.orders.as_ref(), format!("{line}\n").as_bytes());
    }
}
