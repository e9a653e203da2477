//! The audit log's events, and what a request says about who sent it.

use crate::cluster::ClusterVersion;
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
    /// It came through the IronMQ API, so the queue and the subscribers that it creates get that
    /// protocol's defaults. Needs cluster version 6; below it, every request has those defaults.
    pub is_ironmq: bool,
    /// The node had applied the upgrade to cluster version 6 when it prepared the request. Without
    /// it, version 6 rejects a `PutQueue` with `ClusterUpgraded`.
    pub is_for_version_6: bool,
    pub outbox: Option<crate::work::outbox::OutboxRow>,
}

impl Origin {
    pub fn min_version(&self) -> ClusterVersion {
        if self.outbox.is_some() {
            return ClusterVersion::V7;
        }
        if self.is_ironmq || self.is_for_version_6 {
            return ClusterVersion::V6;
        }
        let is_new = |it: &AuditEvent| matches!(it.class, AuditClass::Bulk | AuditClass::SignIns);
        if self.audit.iter().any(is_new) { ClusterVersion::V3 } else { ClusterVersion::V2 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AttemptId {
    pub task: TaskId,
    /// From 1.
    pub number: u32,
}

/// Each class keeps its own `AUDIT_RECORDS_MAX` records, so that frequent changes and failures
/// cannot push out the records of tokens or of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditClass {
    /// Changes that only an operator may make.
    Cluster,
    /// A project's tokens, which only an owner may change.
    Credentials,
    /// Queues, code packages, schedules, secrets and registry logins.
    Resources,
    /// Requests that were denied or rejected.
    Failures,
    /// People's own sign-ins and sign-outs. Needs cluster version 3.
    SignIns,
    /// Actions on many messages or tasks, which have a record per batch. Needs cluster version 3.
    Bulk,
}

/// An administrative change, or an attempt at one. No text is longer than `AUDIT_TEXT_BYTES_MAX`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditEvent {
    pub class: AuditClass,
    /// `admin`, `operator:ID`, `token:ID`, `user:SUBJECT` or `task:ID`.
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

/// `text` in at most `AUDIT_TEXT_BYTES_MAX` bytes. One that was cut ends with `…`.
pub fn bounded(text: &str) -> Box<str> {
    if text.len() <= AUDIT_TEXT_BYTES_MAX {
        return text.into();
    }
    let fits = |end: &usize| text.is_char_boundary(*end);
    let end = (0..=AUDIT_TEXT_BYTES_MAX - '…'.len_utf8()).rev().find(fits).unwrap_or(0);
    format!("{}…", &text[..end]).into()
}
