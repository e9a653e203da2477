//! What the cluster knows of applications' transactional outboxes, which are tables in their own
//! databases: the keys of the rows that were sent, and each table's newest status. All of it needs
//! cluster version 5.

use crate::ids::TaskId;
use crate::units::Millis;

/// Starts the idempotency keys with which an outbox sends its rows.
pub const KEY_PREFIX: &str = "bessemer-outbox:";
/// Per project. These keys count towards no other quota.
pub const KEYS_MAX: u64 = 10_000_000;
/// How long a key is kept after its row was deleted, for a sender that had already read the row.
pub const RELEASED_KEY_LIFE: Millis = Millis::from_secs(600);
pub const REPORT_KEYS_MAX: usize = 1_000;
/// Per project. A further one replaces the one that was reported longest ago.
pub const STATUSES_MAX: usize = 16;
pub const STATUS_LIFE: Millis = Millis::from_secs(86_400);
pub const NAME_BYTES_MAX: usize = 128;
pub const ERROR_BYTES_MAX: usize = 1 << 10;

/// The row that a request sends. Needs cluster version 7.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutboxRow {
    /// By the writer's clock, in microseconds since the Unix epoch.
    pub written_at_us: u64,
    /// The task that wrote it, whose children its tasks are.
    pub writer: Option<TaskId>,
    /// The application's own idempotency key. That of the request is the row's.
    pub caller_key: Option<Box<str>>,
}

/// What a sender of an outbox tells the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OutboxReport {
    /// Their rows are gone, so they need not be kept for a day.
    pub deleted_keys: Vec<Box<str>>,
    pub status: Option<OutboxStatus>,
}

/// The rows of one table that are not sent yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OutboxStatus {
    pub name: Box<str>,
    pub waiting: u64,
    pub refused: u64,
    /// Of the oldest waiting row.
    pub oldest_age: Millis,
    /// Why one of the rows was refused. It can contain application data.
    pub error: Box<str>,
    /// Its sweeper reports regularly, so its silence is a problem. Needs cluster version 6.
    pub is_continuous: bool,
}

impl OutboxReport {
    /// The error is a sentence for the user.
    pub fn check(&self) -> Result<(), String> {
        let is_plain = |name: &str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let is_key = |key: &str| {
            key.starts_with(KEY_PREFIX) && key.len() <= crate::limits::RETRY_KEY_BYTES_MAX
        };
        if self.deleted_keys.len() > REPORT_KEYS_MAX {
            Err(format!("A report has at most {REPORT_KEYS_MAX} deleted_keys"))
        } else if !self.deleted_keys.iter().all(|key| is_key(key)) {
            Err(format!(
                "Each of deleted_keys must be an idempotency key that starts with {KEY_PREFIX}"
            ))
        } else if self.status.as_ref().is_some_and(|status| !is_plain(&status.name)) {
            Err(format!(
                "An outbox's name has 1 to {NAME_BYTES_MAX} bytes, and no control character"
            ))
        } else if self.status.as_ref().is_some_and(|status| status.error.len() > ERROR_BYTES_MAX) {
            Err(format!("An outbox's error has at most {ERROR_BYTES_MAX} bytes"))
        } else {
            Ok(())
        }
    }
}
