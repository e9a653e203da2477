//! Reports the state of a node, a runner or a worker to systemd, for `Type=notify`. Does nothing
//! without `NOTIFY_SOCKET`.
//!
//! Invariant: a reload is reported only between `ready` and `stopping`, because the report of its
//! end, `READY=1`, would otherwise announce a process that does not serve.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sd_notify::NotifyState;

/// Added to the time of a step of the start, for what follows it until the next report.
const START_MARGIN: Duration = Duration::from_secs(60);
/// Added to the time that a process expects its stop to take.
const STOP_MARGIN: Duration = Duration::from_secs(5);

/// The status line while the process serves; `None` before and after.
static SERVING: Mutex<Option<String>> = Mutex::new(None);

fn serving() -> MutexGuard<'static, Option<String>> {
    SERVING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A step of the start begins, and ends `within` that time, which extends the unit's
/// `TimeoutStartSec` if necessary. Does nothing while the process serves.
pub fn starting(within: Duration) {
    if serving().is_none() {
        send(&[NotifyState::Custom(&extension(within.saturating_add(START_MARGIN)))]);
    }
}

/// Startup is complete. `status` is one line for `systemctl status`; call again to change it.
pub fn ready(status: &str) {
    let mut serving = serving();
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
    *serving = Some(status.to_owned());
}

pub fn reloading() {
    if let (Some(_), Ok(now)) = (&*serving(), NotifyState::monotonic_usec_now()) {
        send(&[NotifyState::Reloading, now]);
    }
}

/// Ends `reloading`. systemd has no report of a failed reload, so the status line shows it.
pub fn reloaded(succeeded: bool) {
    if let Some(status) = &*serving() {
        let note = if succeeded { "" } else { "; the last reload failed, see the log" };
        send(&[NotifyState::Ready, NotifyState::Status(&format!("{status}{note}"))]);
    }
}

/// The process exits `within` that time, which extends the unit's `TimeoutStopSec` if necessary.
pub fn stopping(within: Duration) {
    let mut serving = serving();
    *serving = None;
    let timeout = extension(within.saturating_add(STOP_MARGIN));
    send(&[NotifyState::Stopping, NotifyState::Status("stopping"), NotifyState::Custom(&timeout)]);
}

/// `NotifyState::ExtendTimeoutUsec` holds only 71 minutes.
fn extension(time: Duration) -> String {
    format!("EXTEND_TIMEOUT_USEC={}", u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd through NOTIFY_SOCKET");
    }
}
