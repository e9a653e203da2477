//! Why an attempt failed, as a value on which the cluster decides.
//!
//! Invariant: only `Cause::of_message` and `Cause::of_error` decide on the text of an error. The
//! logs of cluster versions 4 and 5 are replayed with them, so their results never change.

use crate::units::Millis;

/// Starts the message of a task whose handler raised an error. `Type: message` follows.
pub const HANDLER_ERROR: &str = "handler error: ";
/// A task that is throttled waits at least this long, even if it asks for less.
pub const THROTTLED_DELAY_MIN: Millis = Millis::from_secs(1);
/// A task fails if it is throttled again this long after the first time.
pub const THROTTLED_MAX: Millis = Millis::from_secs(3 * 86_400);
/// A task whose arguments do not fit is offered again after a delay that doubles up to this.
pub const UNFIT_DELAY_MAX: Millis = Millis::from_secs(60);
/// The longest delay of the backoff that applies if a function sets no retry delay.
pub const RETRY_DELAY_MAX_DEFAULT: Millis = Millis::from_secs(600);

/// The numbers are part of the stored format. Reports and rows have one from cluster version 6.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The handler raised an error that has none of the following meanings.
    Raised = 0,
    /// The handler asked for a retry.
    RetryRequested = 1,
    /// The handler met another service's rate limit. The task runs again without failing.
    Throttled = 2,
    /// The handler did not catch the timeout of one of its durable waits.
    WaitTimedOut = 3,
    /// The handler passed on the failure of a task that it waited for.
    ChildFailed = 4,
    /// The program could not be started, or the handler could not be loaded.
    StartFailed = 5,
    /// The process exited or died without a response, or exceeded one of its limits.
    Crashed = 6,
    /// The process got SIGKILL from outside its runner, although it had exceeded no limit of its
    /// own. This counts as a lost attempt.
    Killed = 7,
    /// The handler did not call the function, because the arguments do not fit its signature.
    Unfit = 8,
}

impl Cause {
    /// Indexed by their numbers.
    pub const ALL: [Cause; 9] = [
        Cause::Raised,
        Cause::RetryRequested,
        Cause::Throttled,
        Cause::WaitTimedOut,
        Cause::ChildFailed,
        Cause::StartFailed,
        Cause::Crashed,
        Cause::Killed,
        Cause::Unfit,
    ];

    /// Reads the field `bessemerCause` of a handler's error. A handler can name only its own causes.
    pub fn of_handler(name: &str) -> Option<Cause> {
        match name {
            "retry_requested" => Some(Cause::RetryRequested),
            "throttled" => Some(Cause::Throttled),
            "wait_timed_out" => Some(Cause::WaitTimedOut),
            "child_failed" => Some(Cause::ChildFailed),
            "unfit" => Some(Cause::Unfit),
            _ => None,
        }
    }

    /// The cause of a failure that was reported or stored without one.
    pub fn of_message(message: &str) -> Cause {
        let Some(error) = message.strip_prefix(HANDLER_ERROR) else {
            let is_killed = message.starts_with("killed by signal 9, not by its runner");
            return if is_killed { Cause::Killed } else { Cause::Crashed };
        };
        if error.ends_with(" (at startup)") { Cause::StartFailed } else { Cause::of_error(error) }
    }

    /// The cause of a handler's error, `Type: message`, that names none. Stored packages contain SDKs
    /// that do not.
    pub fn of_error(error: &str) -> Cause {
        match error.split(':').next() {
            Some("WaitTimeout") => Cause::WaitTimedOut,
            Some("TaskFailed" | "GroupFailed") => Cause::ChildFailed,
            _ => Cause::Raised,
        }
    }

    /// Whether the handler ran and responded with an error, so that it could clean up after itself.
    pub fn is_raised(self) -> bool {
        !matches!(self, Cause::StartFailed | Cause::Crashed | Cause::Killed)
    }
}
