//! The audit log's events, and what a request says about who sent it.

use crate::ids::{ProjectId, TaskId};
use crate::limits::AUDIT_TEXT_BYTES_MAX;
use crate::units::Millis;

/// What the engine must know of a request's sender. Needs cluster version 2.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// The request is rejected with `AttemptEnded` unless this is its task's current attempt.
    pub attempt: Option<AttemptId>,
    /// Appended to the audit log, atomically with the command, unless that is rejected or repeated.
    pub audit: Vec<AuditEvent>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AttemptId {
    pub task: TaskId,
    /// From 1.
    pub number: u32,
}

/// Each class keeps its own `AUDIT_RECORDS_MAX` records, so that a token cannot push out the
/// records of changes that it has no right to make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditClass {
    /// Changes that only an operator may make.
    Cluster,
    /// Tokens, secrets and registry logins.
    Credentials,
    /// Queues, code packages and schedules.
    Resources,
    /// Requests that were denied or rejected.
    Failures,
}

/// An administrative change, or an attempt at one. No text is longer than `AUDIT_TEXT_BYTES_MAX`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditEvent {
    pub class: AuditClass,
    /// `admin`, `operator:ID`, `token:ID` or `task:ID`.
    pub actor: Box<str>,
    /// The token's name, or the task's code.
    pub actor_name: Box<str>,
    /// The client's IP address.
    pub address: Box<str>,
    /// The operation's name, such as `create_token`.
    pub action: Box<str>,
    /// Name or id of what was changed.
    pub target: Box<str>,
    /// What was set; never a secret or the value of an environment variable.
    pub detail: Box<str>,
    /// `ok`, or the error code.
    pub result: Box<str>,
}

/// An event as the audit log stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditRecord {
    /// From 1, in its Raft group.
    pub number: u64,
    /// Log time.
    pub at: Millis,
    /// Empty for the cluster.
    pub project: ProjectId,
    pub event: AuditEvent,
}

/// `text` cut to `AUDIT_TEXT_BYTES_MAX` bytes, at a character boundary.
pub fn bounded(text: &str) -> Box<str> {
    let fits = |end: &usize| text.is_char_boundary(*end);
    let end = (0..=text.len().min(AUDIT_TEXT_BYTES_MAX)).rev().find(fits).unwrap_or(0);
    text[..end].into()
}
