//! Replies, and the reply to each refusal.
//!
//! Invariant: a command whose outcome is unknown gets no reply; the connection closes instead.

use std::borrow::Cow;
use std::fmt::Display;

use bessemer_model::rejection::Named;
use bessemer_model::{NotDone, Rejection};
use bessemer_service::ServiceError;

use crate::respond::{DoorKind, Refusal};

pub(super) struct Reply {
    pub bytes: Cow<'static, [u8]>,
    /// The equivalent HTTP status, for metrics.
    pub status: u16,
    /// The connection closes after it.
    pub closes: bool,
}

pub(super) const BURIED: Reply = Reply::fixed("BURIED\r\n", 200);
pub(super) const DEADLINE_SOON: Reply = Reply::fixed("DEADLINE_SOON\r\n", 200);
pub(super) const DELETED: Reply = Reply::fixed("DELETED\r\n", 200);
pub(super) const KICKED: Reply = Reply::fixed("KICKED\r\n", 200);
pub(super) const PAUSED: Reply = Reply::fixed("PAUSED\r\n", 200);
pub(super) const RELEASED: Reply = Reply::fixed("RELEASED\r\n", 200);
pub(super) const TIMED_OUT: Reply = Reply::fixed("TIMED_OUT\r\n", 200);
pub(super) const TOUCHED: Reply = Reply::fixed("TOUCHED\r\n", 200);
/// No job has the id 0.
pub(super) const LOGGED_IN: Reply = Reply::fixed("INSERTED 0\r\n", 200);
pub(super) const CLOSE: Reply = Reply { bytes: Cow::Borrowed(b""), status: 200, closes: true };

pub(super) const BAD_FORMAT: Reply = Reply::fixed("BAD_FORMAT\r\n", 400);
pub(super) const EXPECTED_CRLF: Reply = Reply::fixed("EXPECTED_CRLF\r\n", 400);
pub(super) const NOT_IGNORED: Reply = Reply::fixed("NOT_IGNORED\r\n", 400);
pub(super) const UNKNOWN_COMMAND: Reply = Reply::fixed("UNKNOWN_COMMAND\r\n", 400);
/// The protocol has no error for authentication or authorization. IronMQ uses `DRAINING`.
pub(super) const LOGIN_REQUIRED: Reply = Reply::fixed("DRAINING\r\n", 401);
const DRAINING: Reply = Reply::fixed("DRAINING\r\n", 503);
pub(super) const NOT_FOUND: Reply = Reply::fixed("NOT_FOUND\r\n", 404);
pub(super) const JOB_TOO_BIG: Reply = Reply::fixed("JOB_TOO_BIG\r\n", 413);
/// The connection has reached one of its own limits.
pub(super) const OVER_LIMIT: Reply = Reply::fixed("OUT_OF_MEMORY\r\n", 429);
pub(super) const OUT_OF_MEMORY: Reply = Reply::fixed("OUT_OF_MEMORY\r\n", 503);
const INTERNAL_ERROR: Reply = Reply::fixed("INTERNAL_ERROR\r\n", 500);

impl Reply {
    const fn fixed(line: &'static str, status: u16) -> Reply {
        Reply { bytes: Cow::Borrowed(line.as_bytes()), status, closes: false }
    }

    /// `WORD value`.
    pub fn line(word: &str, value: impl Display) -> Reply {
        Reply::success(format!("{word} {value}\r\n").into_bytes())
    }

    /// `WORD id length`, and the job's body.
    pub fn job(word: &str, job: u64, body: &[u8]) -> Reply {
        let head = format!("{word} {job} {}\r\n", body.len());
        Reply::success([head.as_bytes(), body, b"\r\n"].concat())
    }

    /// `OK length`, and a YAML document.
    pub fn document(yaml: &str) -> Reply {
        Reply::success(format!("OK {}\r\n{yaml}\r\n", yaml.len()).into_bytes())
    }

    fn success(bytes: Vec<u8>) -> Reply {
        Reply { bytes: bytes.into(), status: 200, closes: false }
    }

    pub fn and_close(self) -> Reply {
        Reply { closes: true, ..self }
    }

    /// The reply to a command that was refused.
    pub fn of(refusal: &Refusal, is_put: bool) -> Reply {
        let status = refusal.status(DoorKind::Native).as_u16();
        let Refusal::Service(error) = refusal else { return Reply { status, ..INTERNAL_ERROR } };
        let reply = match error {
            ServiceError::Unauthorized => DRAINING.and_close(),
            ServiceError::Forbidden(_) => DRAINING,
            ServiceError::NotDone(NotDone::ShuttingDown) if is_put => DRAINING,
            // Closing makes the client reconnect, which takes it to another node.
            ServiceError::NotDone(NotDone::ShuttingDown) | ServiceError::Unknown => CLOSE,
            ServiceError::NotDone(NotDone::TooLarge) => JOB_TOO_BIG,
            ServiceError::NotDone(_)
            | ServiceError::NodeRejected
            | ServiceError::TooManyWaiters { .. } => OUT_OF_MEMORY,
            ServiceError::Rejected(rejection) => match rejection {
                Rejection::QueueMissing { .. }
                | Rejection::MessageMissing { .. }
                | Rejection::MessageUnavailable { .. }
                | Rejection::ReservationStale { .. } => NOT_FOUND,
                Rejection::LengthOutOfRange { what: Named::Body, .. } => JOB_TOO_BIG,
                Rejection::OverQuota { .. } => OUT_OF_MEMORY,
                Rejection::OrderingKeyRequired { .. } => BAD_FORMAT,
                Rejection::ProjectMissing { .. } | Rejection::UpgradeRequired { .. } => DRAINING,
                Rejection::AttemptEnded { .. } => DRAINING.and_close(),
                _ => INTERNAL_ERROR,
            },
            _ => INTERNAL_ERROR,
        };
        Reply { status, ..reply }
    }
}
