//! What a request calls things by, where `/v1` and gRPC agree: its token, its key, a page of a list, ids.
//!
//! Invariant: text that is no id is the id of nothing, so it is missing like any other.

use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_model::{MessageId, MessageRef, Millis, PoolName, ReservationId, TaskId};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};

use crate::pipeline::Context;
use crate::respond::Refusal;

pub(crate) use bessemer_model::permission::DEFAULT_POOL;

/// The message and the reservation that never are.
pub(crate) const NO_MESSAGE: MessageId = MessageId(0);
const NO_RESERVATION: ReservationId = ReservationId(0);

impl Context {
    /// A message id in the form of any protocol.
    pub(crate) fn message_id(&self, text: &str) -> Result<MessageId, Refusal> {
        let given: MessageRef = text.parse().map_err(Refusal::NotMessageId)?;
        Ok(self.service.resolve_message(&self.project, given))
    }

    /// A task's id, or one of its early ids.
    pub(crate) async fn task_id(&self, text: &str) -> Result<TaskId, Refusal> {
        let Ok(early) = text.parse() else { return Ok(task_id(text)) };
        let found = Box::pin(self.service.early_task(&self.project, early, self.freshness));
        Ok(found.await?.unwrap_or(TaskId(0)))
    }
}

/// For `/3`, which has only its own form.
pub(crate) fn message_id(text: &str) -> MessageId {
    text.parse().unwrap_or(NO_MESSAGE)
}

pub(crate) fn reservation_id(text: &str) -> ReservationId {
    text.parse().unwrap_or(NO_RESERVATION)
}

pub(crate) fn task_id(text: &str) -> TaskId {
    text.parse().unwrap_or(TaskId(0))
}

/// The pool of this name; the inherited one for the empty name.
pub(crate) fn pool(name: &str) -> PoolName {
    if name.is_empty() { PoolName::inherited() } else { PoolName::new(name) }
}

/// A name as one segment of a path.
pub(crate) fn escaped(name: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(name, RESERVED)
}

/// `Authorization: Bearer TOKEN`, or `OAuth TOKEN`, or `JWT TOKEN` as a Ruby client says it (ironworker-v2.md
/// section 1); never in the address, which is logged.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<String> {
    let text = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = text.trim().split_once(' ')?;
    let is_known =
        ["bearer", "oauth", "jwt"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
    is_known.then(|| token.trim().to_owned())
}

/// A key that was given; empty is none.
pub(crate) fn key(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// A whole number of 1..=`max`; 0 takes `default`.
pub(crate) fn number(name: &str, given: u32, default: u32, max: u32) -> Result<u32, Refusal> {
    match given {
        0 => Ok(default),
        given if given <= max => Ok(given),
        given => Err(Refusal::Bad(format!(
            "{name} is {given}; it must be 1 to {max}, or 0 for the default"
        ))),
    }
}

pub(crate) fn per_page(given: u32) -> Result<u32, Refusal> {
    number("per_page", given, PER_PAGE_DEFAULT, PER_PAGE_MAX)
}

/// A point in time, given in milliseconds since the Unix epoch. Refuses a value that is a present-day
/// time in another unit: as milliseconds it would be before 1974, or after the year 30000.
pub(crate) fn moment(name: &str, given: Option<u64>) -> Result<Option<Millis>, Refusal> {
    let unit = match given.and_then(u64::checked_ilog10) {
        Some(9 | 10) => "seconds",
        // Larger values, such as 2^53 - 1 and 2^63 - 1, are how programs write "never".
        Some(15) if given < Some(5_000_000_000_000_000) => "microseconds",
        Some(18) if given < Some(5_000_000_000_000_000_000) => "nanoseconds",
        _ => return Ok(given.map(Millis)),
    };
    Err(Refusal::Bad(format!(
        "{name} is {}, which looks like {unit}; use milliseconds since the Unix epoch",
        given.unwrap_or_default()
    )))
}
