//! Detaches a stopped state from the cluster that wrote it, for a restore or a recovery.
//!
//! Not here: Raft's rows (crate `replica`), the pause (`stopped.rs`).
//! Invariants: the result depends only on the state and the arguments, so every replica gets the
//! same one; no id that the old cluster issued after this state is issued again, unless it issued
//! more than `ID_GAP`.

use std::ops::ControlFlow;

use bessemer_model::audit::bounded;
use bessemer_model::ids::MESSAGE_SEQ_BITS;
use bessemer_model::work::LostReason;
use bessemer_model::{
    AuditClass, AuditEvent, ClusterVersion, Millis, ProjectId, RunnerId, StoreId,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::egress::lookup::read_registry;
use crate::fault::Fault;
use crate::group::lookup::derived_secret;
use crate::queue::alerts;
use crate::runner::lose;
use crate::schedule::overlap;
use crate::security::audit;
use crate::state::State;
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::prefixes::row;
use crate::tables::runner::RunnerRow;
use crate::tables::{end_of, lane, number_at, queue};

/// Meta row with `Detach::salt`.
pub(crate) const SALT_KEY: &str = "engine/salt";

/// Ids of messages, reservations and tasks skip this many: 12 days at a million per second.
const ID_GAP: u64 = 1 << 40;
/// Runner incarnations and egress revisions skip this many.
const REVISION_GAP: u64 = 1 << 20;
/// The width of a reservation's generation.
const GENERATION_BITS: u32 = 48;

/// What distinguishes the new cluster from the old one.
#[derive(Clone, Copy, Debug)]
pub struct Detach<'a> {
    /// Unique to the new cluster. It changes the hash chain and every `unshared_secret`.
    pub salt: [u8; 32],
    /// Action and target of the audit record.
    pub action: &'a str,
    pub target: &'a str,
    /// Whether drained runners stay drained. New machines often reuse the names of old ones.
    pub keeps_drains: bool,
}

/// Does everything except `runner`.
pub(crate) fn group(state: &mut State, detach: &Detach<'_>) -> Result<(), Fault> {
    for node in std::mem::take(&mut state.lanes).into_keys() {
        state.rows.delete(Table::Row, lane::key(node));
    }
    skip_ids(state)?;
    if state.rows.get(Table::Row, row::EGRESS_ADDRESSES.bytes())?.is_some() {
        let mut registry = read_registry(&state.rows)?;
        registry.revision += REVISION_GAP;
        registry.addresses.retain(|_, entry| {
            (entry.holder, entry.revoked) = (None, None);
            entry.owner.is_some()
        });
        state.rows.put(Table::Row, row::EGRESS_ADDRESSES.bytes(), registry.encode());
    }
    if state.group.0 == 0 && state.is_at_least(ClusterVersion::V2) {
        let event = AuditEvent {
            class: AuditClass::Cluster,
            actor: "admin".into(),
            actor_name: "offline".into(),
            address: "".into(),
            action: bounded(detach.action),
            target: bounded(detach.target),
            detail: "".into(),
            result: "ok".into(),
        };
        audit::append(state, &ProjectId::new(""), vec![event])?;
    }
    state.core.chain = *blake3::keyed_hash(&detach.salt, &state.core.chain).as_bytes();
    Ok(())
}

fn skip_ids(state: &mut State) -> Result<(), Fault> {
    // The upper half of each range is left for real use, however often a state is restored.
    let gap = |used: u64, bits: u32| if used < 1 << (bits - 1) { ID_GAP } else { 0 };
    state.core.next_sequence += gap(state.core.next_sequence, MESSAGE_SEQ_BITS);
    state.core.next_generation += gap(state.core.next_generation, GENERATION_BITS);
    let number = state.next_number()?;
    let last = number + gap(number % (1 << MESSAGE_SEQ_BITS), MESSAGE_SEQ_BITS);
    state.rows.put(Table::Row, row::LAST_NUMBER.bytes(), last.to_be_bytes().to_vec());
    Ok(())
}

/// The names of all runners.
pub(crate) fn runners(state: &mut State) -> Result<Vec<RunnerId>, Fault> {
    let rows = state.rows.list(
        Table::Row,
        row::RUNNER.bytes(),
        &end_of(row::RUNNER.bytes()),
        usize::MAX,
    )?;
    let name = |key: &[u8]| {
        let name = std::str::from_utf8(&key[1..]).map(RunnerId::new);
        name.map_err(|_| Fault::corrupt("a runner's name is not UTF-8", key))
    };
    rows.iter().map(|(key, _)| name(key)).collect()
}

/// Ends the runner's lease, so that its tasks wait for a new attempt.
pub(crate) fn runner(state: &mut State, id: &RunnerId, detach: &Detach<'_>) -> Result<(), Fault> {
    let Some(mut row) = state.find_runner(id)? else { return Ok(()) };
    if row.is_present() {
        row = lose::change(state, id, row, LostReason::LeaseExpired)?;
    }
    let (incarnation, drained) = (
        row.incarnation + REVISION_GAP,
        row.drained && (detach.keeps_drains || row.version().is_some()),
    );
    state.save_runner(id, RunnerRow { incarnation, drained, ..row });
    crate::task_group::callback::create_due(state)?;
    overlap::follow(state)?;
    alerts::evaluate(state)
}

/// As `lookup::derived_secret`, but a restored or recovered cluster does not share it with the old one.
pub fn unshared_secret(
    view: &dyn KvRead,
    purpose: &'static str,
) -> Result<Option<[u8; 32]>, Fault> {
    let Some(secret) = derived_secret(view, purpose)? else { return Ok(None) };
    let salt = view.get(Table::Meta, SALT_KEY.as_bytes())?;
    Ok(Some(salt.map_or(secret, |salt| *blake3::keyed_hash(&secret, &salt).as_bytes())))
}

/// How many messages reach their expiration by `time`. Reads the row of every message.
pub fn expiring_by(view: &dyn KvRead, time: Millis) -> Result<u64, Fault> {
    // Rows are ordered by store, and those of a deleted queue may not have been swept yet.
    let (mut count, mut store, mut is_live) = (0, None, false);
    let mut each = |key: &[u8], value: &[u8]| -> Result<(), Fault> {
        let own = StoreId(number_at(key, 1)?);
        if store.replace(own) != Some(own) {
            is_live = view.get(Table::Row, &queue::store_key(own))?.is_some();
        }
        let row = MessageRow::decode(value)?;
        let is_exempt = matches!(row.state, MessageState::Failed | MessageState::Buried { .. });
        count += u64::from(is_live && row.expires_at <= time && (!is_exempt || row.is_kept()));
        Ok(())
    };
    let mut result = Ok(());
    view.scan(
        Table::Row,
        row::MESSAGE.bytes(),
        &end_of(row::MESSAGE.bytes()),
        &mut |key, value| {
            result = each(key, value);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        },
    )?;
    result.map(|()| count)
}
