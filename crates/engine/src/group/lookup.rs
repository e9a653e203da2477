//! Lookups of the group's own state: its log time, cluster version and derived secrets.

use bessemer_model::Millis;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::core::{self, Core};
use crate::tables::read;

/// The group as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupInfo {
    /// 0 before `InitGroup`.
    pub cluster_version: u32,
    pub applied: bessemer_model::LogIndex,
    pub chain: [u8; 32],
    pub log_time: Millis,
    /// Ended stores and projects whose rows are not yet swept.
    pub garbage: u64,
}

/// A secret for `purpose`, derived from the group's own, which it does not tell; `None` before
/// `InitGroup`. Same purpose, same secret.
pub fn derived_secret(view: &dyn KvRead, purpose: &'static str) -> Result<Option<[u8; 32]>, Fault> {
    let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
    Ok((core.cluster.version.0 > 0).then(|| blake3::derive_key(purpose, &core.secret)))
}

/// The group's own numbers.
pub fn group(view: &dyn KvRead) -> Result<GroupInfo, Fault> {
    let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
    Ok(GroupInfo {
        cluster_version: core.cluster.version.0,
        applied: core.applied,
        chain: core.chain,
        log_time: core.log_time,
        garbage: core.garbage_stores + core.garbage_projects,
    })
}
