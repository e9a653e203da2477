//! The id by which a receiver drops repeated requests (`webhook-id`).
//!
//! Invariant: it depends only on rows that a backup contains and a restore leaves unchanged. The
//! group's secret separates clusters. Restores of one backup share the secret and issue the same
//! message ids, so a message's nonce and the time of its post separate those.

use bessemer_model::{ClusterVersion, SubscriberId};

use crate::state::{OpenQueue, State};
use crate::tables::message::MessageRow;

const PURPOSE: &str = "bessemer 2026 webhook id";

/// For a message that enters `queue`; 0 if it needs none. It comes from the hash chain, which
/// differs between two clusters from their first different entry on.
pub(crate) fn nonce(state: &State, queue: &OpenQueue) -> u32 {
    let [a, b, c, d, ..] = state.core.chain;
    let is_needed = queue.row.settings.push.is_some() && state.is_at_least(ClusterVersion::V3);
    if is_needed { u32::from_be_bytes([a, b, c, d]) } else { 0 }
}

pub(super) fn derive(state: &State, message: &MessageRow, subscriber: SubscriberId) -> u128 {
    let posted_at = message.details.posted_at.unwrap_or_default();
    let parts = [message.id.0, subscriber.0, posted_at.0, message.details.push_nonce.into()];
    let mut hasher = blake3::Hasher::new_derive_key(PURPOSE);
    hasher.update(&state.core.secret).update(parts.map(u64::to_be_bytes).as_flattened());
    let mut id = [0; 16];
    hasher.finalize_xof().fill(&mut id);
    u128::from_be_bytes(id)
}
