//! How the program ends: every exit code, and the error that carries one.
//!
//! Not here: what the errors are about. The codes are API: scripts test them.

use std::fmt;
use std::io::Write;
use std::process::ExitCode;

/// Exit codes. 2 is also what the command line parser uses for a wrong invocation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    Success = 0,
    /// Anything without a code of its own; the message says what.
    Failure = 1,
    /// The command line, the environment or the configuration is wrong.
    Usage = 2,
    /// The queue, message, project, token or node does not exist.
    NotFound = 3,
    /// The request may or may not have been applied.
    Unknown = 4,
    /// No token, or an unknown one.
    Unauthorized = 5,
    /// The token has no right to do this, or a reservation has ended.
    Forbidden = 6,
    /// Certainly not applied; the same command may be sent again.
    NotDone = 7,
    /// No node of the cluster answers.
    Unreachable = 8,
    /// A drill found that the cluster broke a guarantee.
    Violation = 9,
    /// The node found its own state or disk unsound and stopped.
    Fatal = 70,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// An error that knows its exit code. Carried inside `anyhow::Error`; the outermost one wins.
#[derive(Debug)]
pub struct Ended {
    pub exit: Exit,
    /// The error code of the API; empty if the error did not come from a node.
    pub code: String,
    pub message: String,
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Ended {}

/// An error with `exit` as its code.
pub fn ended(exit: Exit, message: impl Into<String>) -> anyhow::Error {
    Ended { exit, code: String::new(), message: message.into() }.into()
}

/// The exit code `error` asks for; `Failure` when none in its chain does.
pub fn code_of(error: &anyhow::Error) -> Exit {
    error
        .chain()
        .find_map(|cause| cause.downcast_ref::<Ended>())
        .map_or(Exit::Failure, |ended| ended.exit)
}

/// Prints a command's error, if any, and returns its exit code.
pub fn report(result: anyhow::Result<()>) -> ExitCode {
    let Err(error) = result else { return Exit::Success.into() };
    // If standard error is closed, the exit code still reports the failure.
    let _ = writeln!(std::io::stderr(), "error: {error:#}");
    code_of(&error).into()
}

/// Whether the cluster did not decide the request, as during a failover.
pub fn is_unavailable(error: &anyhow::Error) -> bool {
    matches!(code_of(error), Exit::Unknown | Exit::NotDone | Exit::Unreachable)
}

/// Whether a node responded with the API error `code`.
pub fn has_code(error: &anyhow::Error, code: &str) -> bool {
    error.downcast_ref::<Ended>().is_some_and(|ended| ended.code == code)
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    #[test]
    fn the_code_survives_added_context() {
        let error = Err::<(), _>(ended(Exit::NotFound, "Queue not found"))
            .context("while asking node 1")
            .unwrap_err();
        assert_eq!(code_of(&error), Exit::NotFound);
        assert_eq!(code_of(&anyhow::anyhow!("plain")), Exit::Failure);
    }
}
