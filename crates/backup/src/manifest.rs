//! What a backup says about itself, and the file name that follows from it.

use chrono::DateTime;
use serde::{Deserialize, Serialize};

use crate::frame::{ENCRYPTED_FORMAT, PLAIN_FORMAT};

/// Ends every generated name. `list` shows only such files.
pub(crate) const EXTENSION: &str = ".backup";
/// Precedes `scheduled_suffix` in the name of a scheduled backup that is not hourly.
pub(crate) const REGULAR: &str = ".scheduled";
/// Marks the hourly series, which retention counts apart from the regular one.
const HOURLY: &str = ".hourly";
pub(crate) const NAME_TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const X25519_RECIPIENT_CHARS: usize = 62;
const NAME_CLUSTER_CHARS_MAX: usize = 64;
/// A later year would be written with a sign.
const YEAR_9999_MS: u64 = 253_370_764_800_000;

/// The first frame of a backup. Readers ignore fields that they do not know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// Random: 32 hex digits.
    pub id: String,
    /// The `cluster_id` setting of the source.
    pub cluster_id: String,
    /// 16 hex digits, derived from `cluster_id` and group 0's random secret. It tells apart
    /// clusters that have the same `cluster_id`.
    pub cluster_fingerprint: String,
    /// After restores or recoveries: the fingerprint of the cluster that first had this data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original_fingerprint: Option<String>,
    /// The node that took the backup.
    pub node: u64,
    /// That node's wall clock before the read barrier, in milliseconds since the Unix epoch.
    /// Everything acknowledged earlier is in the backup.
    pub created_at_ms: u64,
    /// Whether the node's schedule took it. Retention deletes no others.
    pub scheduled: bool,
    /// Whether the default schedule took it between two daily ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hourly: bool,
    /// Version of that node's program.
    pub program_version: String,
    /// The highest cluster version of any group.
    pub cluster_version: u32,
    /// Every Raft group, at its number. At least one.
    pub groups: Vec<GroupPosition>,
    /// The keys that decrypt its secrets, access keys and registry passwords: 16 hex digits each,
    /// ascending.
    pub encryption_key_ids: Vec<String>,
    /// The age public keys that it is encrypted to. Empty if it is not encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

/// The point in a group's log that a backup holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupPosition {
    /// Index of the last applied entry.
    pub applied: u64,
    pub log_time_ms: u64,
    pub cluster_version: u32,
}

impl Manifest {
    pub fn is_encrypted(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// The manifest of the backup inside an encrypted one.
    pub fn unencrypted(&self) -> Manifest {
        Manifest { recipients: Vec::new(), ..self.clone() }
    }

    /// The recipients for a message: an X25519 key whole, and the start of a post-quantum one.
    pub fn short_recipients(&self) -> String {
        let short = |key: &String| match plain(key, X25519_RECIPIENT_CHARS) {
            start if start.len() < key.len() => start + "...",
            whole => whole,
        };
        self.recipients.iter().map(short).collect::<Vec<_>>().join(", ")
    }

    /// Equal for a cluster and for those that were restored or recovered from it.
    pub fn lineage(&self) -> &str {
        self.original_fingerprint.as_ref().unwrap_or(&self.cluster_fingerprint)
    }

    pub(crate) fn format(&self) -> u32 {
        if self.is_encrypted() { ENCRYPTED_FORMAT } else { PLAIN_FORMAT }
    }

    /// The name of this backup in a directory or prefix: `CLUSTER-TIME-ID.backup`, or
    /// `CLUSTER-TIME-ID.KIND-FINGERPRINT.backup` with the kind `scheduled` or `hourly`. It has only
    /// ASCII letters, digits and `-_.`.
    pub fn file_name(&self) -> String {
        let created = i64::try_from(self.created_at_ms.min(YEAR_9999_MS)).ok();
        let created = created.and_then(DateTime::from_timestamp_millis);
        let time = created.unwrap_or(DateTime::UNIX_EPOCH).format(NAME_TIME_FORMAT);
        let suffix = if self.scheduled {
            let kind = if self.hourly { HOURLY } else { REGULAR };
            format!("{kind}{}", scheduled_suffix(&self.cluster_fingerprint))
        } else {
            EXTENSION.to_owned()
        };
        let cluster = plain(&self.cluster_id, NAME_CLUSTER_CHARS_MAX);
        format!("{cluster}-{time}-{}{suffix}", plain(&self.id, 8))
    }
}

/// Ends the names of one cluster's scheduled backups.
pub(crate) fn scheduled_suffix(cluster_fingerprint: &str) -> String {
    format!("-{}{EXTENSION}", plain(cluster_fingerprint, 16))
}

fn plain(text: &str, chars_max: usize) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    text.chars().take(chars_max).map(plain).collect()
}
