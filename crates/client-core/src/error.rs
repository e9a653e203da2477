//! Why a call has no result, and what is certain about it.

use std::error::Error as StdError;
use std::fmt;
use std::iter::successors;

use bessemer_tls::client::TlsFailed;
use bessemer_wire_core::v1::Problem;
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// Whether a failed call was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Not applied, and a retry would be rejected too.
    Refused,
    /// Not applied; a retry may succeed.
    NotDone,
    /// The call may have been applied, or may still be. Retry only with the same idempotency key.
    Unknown,
}

/// A failed call. `code` is stable and has a page in `docs/errors`. The codes `Disconnected` and
/// `TlsFailed` come from the client, not the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    pub code: String,
    /// Human-readable description.
    pub detail: String,
    pub outcome: Outcome,
}

/// The code of a call whose answer never came.
const DISCONNECTED: &str = "Disconnected";
/// The server's certificate was refused, or the server does not use TLS.
const TLS_FAILED: &str = "TlsFailed";
/// The server refused clear text.
const TLS_REQUIRED: &str = "TlsRequired";
/// What a server calls a request that is more than it takes. It ends a stream.
pub(crate) const TOO_LARGE: &str = "RequestTooLarge";
/// What tonic reports for an HTTP/1.1 response, and for an HTTP/2 response whose body is not gRPC.
/// The second has no error type, so both are recognized by their text.
const NOT_GRPC: [&str; 2] = ["frame with invalid size", "invalid compression flag"];
/// A load balancer that is set up correctly sends an error page with one of these statuses while
/// the nodes are down.
const NO_NODE: [&str; 3] = ["502 Bad Gateway", "503 Service Unavailable", "504 Gateway Timeout"];

impl Error {
    pub(crate) fn new(code: &str, detail: &str, outcome: Outcome) -> Error {
        Error { code: code.to_owned(), detail: detail.to_owned(), outcome }
    }

    /// Nobody heard of the call, or of its answer.
    pub(crate) fn disconnected(detail: &str, outcome: Outcome) -> Error {
        Error::new(DISCONNECTED, detail, outcome)
    }

    /// The same of a call of which an earlier attempt may have been done. Only who has looked at its key knows better.
    pub(crate) fn in_doubt(mut self) -> Error {
        let at_the_door = ["Unauthorized", "Forbidden", TOO_LARGE].contains(&self.code.as_str());
        if at_the_door || self.is_tls() || self.outcome == Outcome::NotDone {
            self.outcome = Outcome::Unknown;
        }
        self
    }

    /// Whether the server itself said this.
    pub(crate) fn is_told(&self) -> bool {
        self.code != DISCONNECTED && self.code != TLS_FAILED
    }

    /// Whether the node works, and asks for fewer requests.
    pub(crate) fn is_throttling(&self) -> bool {
        ["RateLimited", "Overloaded"].contains(&self.code.as_str())
    }

    /// Whether the TLS settings of client and server do not match.
    pub(crate) fn is_tls(&self) -> bool {
        self.code == TLS_FAILED || self.code == TLS_REQUIRED
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Error {
        if let Some(cause) = causes(&status).find(|cause| cause.is::<TlsFailed>()) {
            return Error::new(TLS_FAILED, &cause.to_string(), Outcome::NotDone);
        }
        let Some(info) = status.get_details_error_info() else {
            let detail = explained(with_causes(&status));
            return Error::disconnected(&detail, outcome_without_details(&status));
        };
        let outcome = match info.metadata.get("outcome").map(String::as_str) {
            Some("refused") => Outcome::Refused,
            Some("not_done") => Outcome::NotDone,
            Some(_) | None => Outcome::Unknown,
        };
        Error::new(&info.reason, status.message(), outcome)
    }
}

/// Names the likely cause if `detail` describes a response that is not gRPC.
fn explained(detail: String) -> String {
    if !NOT_GRPC.iter().any(|symptom| detail.contains(symptom)) {
        return detail;
    }
    match NO_NODE.iter().find(|status| detail.contains(*status)) {
        Some(status) => {
            format!("a load balancer responded with {status}. Check that it can reach a node")
        }
        None => format!(
            "the server's response is not gRPC. If it is a load balancer, it must forward gRPC \
             over HTTP/2. The cause: {detail}"
        ),
    }
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    successors(status.source(), |&error| error.source())
}

/// What happened, and why: each cause that says more than those before.
fn with_causes(status: &Status) -> String {
    causes(status).map(ToString::to_string).fold(status.message().to_owned(), |told, cause| {
        if told.contains(&cause) { told } else { format!("{told}: {cause}") }
    })
}

/// Without a connection nothing was sent.
fn outcome_without_details(status: &Status) -> Outcome {
    if causes(status).any(|error| error.is::<tonic::ConnectError>()) {
        return Outcome::NotDone;
    }
    match status.code() {
        // Something else answers there.
        Code::Unimplemented => Outcome::NotDone,
        _ => Outcome::Unknown,
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Error {
        let outcome = match (problem.unknown, problem.retryable) {
            (true, _) => Outcome::Unknown,
            (false, true) => Outcome::NotDone,
            (false, false) => Outcome::Refused,
        };
        Error { code: problem.code, detail: problem.detail, outcome }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.detail, self.code)
    }
}

impl StdError for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_at_the_door_ends_no_doubt() {
        let after = |code, outcome| Error::new(code, "", outcome).in_doubt().outcome;
        assert_eq!(after("Unauthorized", Outcome::Refused), Outcome::Unknown);
        assert_eq!(after("NoLeader", Outcome::NotDone), Outcome::Unknown);
        assert_eq!(after("OverQuota", Outcome::Refused), Outcome::Refused);
    }
}
