//! What a backup is taken from.

use std::sync::Arc;

use bessemer_seam::kv::KvRead;

use crate::manifest::Manifest;

/// Frozen views of all groups of a node. Errors are sentences for an operator.
pub trait Snapshot: Send + 'static {
    /// Describes the views. May block.
    fn manifest(&self) -> Result<Manifest, String>;

    /// The view of each group, at its number.
    fn views(&self) -> &[Arc<dyn KvRead>];

    /// Called before each piece is read; an error ends the backup.
    fn check(&self) -> Result<(), String>;

    /// The rate limit of the stream; 0 for none.
    fn bytes_per_s_max(&self) -> u64;
}

/// One of a cluster's scheduled backups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scheduled {
    /// Its path or URL.
    pub location: String,
    pub created_at_ms: u64,
    pub bytes: u64,
}
