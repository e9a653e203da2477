//! Outcomes of keyed requests, kept for `RETRY_KEY_LIFE` or `SHORT_KEY_LIFE` of log time.
//!
//! Not here: bodies; an outcome holds ids. `D` project number, key → row. Each row has its timer.
//! Under number 0, which no project has, the group keeps what must outlive a project: the key there
//! is the project's id with its length, then the key.

use bessemer_model::limits::PROJECT_ID_BYTES_MAX;
use bessemer_model::{Millis, Outcome, ProjectId, Usage};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::outcome::{put_outcome, take_outcome};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;
/// Tag of the field that format 2 added.
const SHORT_LIVED: u8 = 1;
/// Tag of the field that format 5 added.
const OF_OUTBOX: u8 = 140;

/// The group's own number.
pub(crate) const OF_GROUP: u64 = 0;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetryRow {
    pub request_hash: [u8; 16],
    pub expires_at: Millis,
    pub project: ProjectId,
    pub outcome: Outcome,
    /// It counts towards `Usage::short_keys` instead of `Usage::retry_keys`.
    pub short_lived: bool,
    /// It counts towards `Usage::outbox_keys` instead.
    pub of_outbox: bool,
}

pub(crate) fn key(number: u64, key: &str) -> Vec<u8> {
    bytes_key(row::IDEMPOTENCY_KEY, number, key.as_bytes())
}

/// The key under the group's number. A project's id was checked to be short.
pub fn group_key(project: &ProjectId, key: &str) -> Box<str> {
    let project = project.as_str();
    assert!(project.len() <= PROJECT_ID_BYTES_MAX, "the length takes two digits");
    format!("{:02}{project}{key}", project.len()).into()
}

pub(crate) fn prefix(number: u64) -> Vec<u8> {
    number_key(row::IDEMPOTENCY_KEY, number)
}

impl RetryRow {
    /// The counter that it counts towards.
    pub fn counter<'a>(&self, usage: &'a mut Usage) -> &'a mut u64 {
        match (self.of_outbox, self.short_lived) {
            (true, _) => &mut usage.outbox_keys,
            (false, true) => &mut usage.short_keys,
            (false, false) => &mut usage.retry_keys,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.raw(&self.request_hash);
        writer.var(self.expires_at.0);
        writer.text(self.project.as_str());
        put_outcome(&mut writer, &self.outcome);
        writer.field(SHORT_LIVED, self.short_lived.then_some(()), |_, ()| ());
        writer.flag_field(OF_OUTBOX, self.of_outbox);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<RetryRow, DecodeError> {
        let mut reader = Reader::new("retry row", bytes);
        reader.version(VERSION)?;
        let row = RetryRow {
            request_hash: reader.array()?,
            expires_at: Millis(reader.var()?),
            project: ProjectId::new(reader.text()?),
            outcome: take_outcome(&mut reader, false)?,
            short_lived: reader.field(SHORT_LIVED, |_| Ok(()))?.is_some(),
            of_outbox: reader.flag_field(OF_OUTBOX)?,
        };
        reader.end()?;
        Ok(row)
    }
}
