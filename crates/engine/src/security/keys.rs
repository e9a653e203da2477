//! The active encryption key of a group, and re-encryption under it.
//!
//! Invariant: once a key is active, no ciphertext of another key is written. So a node with a wrong
//! key stores nothing, and a rotation that has passed over all rows has missed none.

use bessemer_model::{AccessKeyRecord, Encrypted, KeyId, ProjectId, Rejection};
use bessemer_seam::kv::Table;

use crate::fault::Refusal;
use crate::notify;
use crate::security::lookup::active_key;
use crate::state::State;
use crate::tables::prefixes::row;
use crate::tables::secret::{self, SecretRow};
use crate::tables::{login, project as project_table, read};

/// Returns the key that the change must activate, if the group has no active one yet.
pub(crate) fn check(state: &State, ciphertext: &[u8]) -> Result<Option<KeyId>, Refusal> {
    match (active_key(&state.rows)?, KeyId::of(ciphertext)) {
        (None, first) => Ok(first),
        (Some(active), Some(key)) if key == active => Ok(None),
        (Some(active), _) => Err(Rejection::EncryptionKeyChanged { active }.into()),
    }
}

pub(crate) fn activate(state: &mut State, key: KeyId) {
    state.rows.put(Table::Row, row::ACTIVE_KEY.bytes(), secret::encode_key(key));
}

pub(super) fn rotate(state: &mut State, from: Option<KeyId>, key: KeyId) -> Result<(), Refusal> {
    if let Some(active) = active_key(&state.rows)?.filter(|id| *id != key && Some(*id) != from) {
        return Err(Rejection::EncryptionKeyChanged { active }.into());
    }
    activate(state, key);
    Ok(())
}

/// A row that was changed or deleted meanwhile is left as it is.
pub(super) fn reencrypt(
    state: &mut State,
    project: &ProjectId,
    what: &Encrypted,
    from: &[u8],
    to: Vec<u8>,
) -> Result<(), Refusal> {
    let first = check(state, &to)?;
    let (key, row) = match (what, state.find_project(project)?) {
        // The cluster's subscriptions have no project.
        (Encrypted::Subscription { name }, _) => {
            return Ok(notify::reencrypt(state, project, name, from, &to)?);
        }
        (_, None) => return Ok(()),
        (Encrypted::Secret { name }, Some(project)) => {
            let key = secret::key(project.row.number, name);
            let row = read(&state.rows, Table::Row, &key, SecretRow::decode)?;
            let row = row.filter(|row| row.ciphertext == from);
            (key, row.map(|row| SecretRow { ciphertext: to, ..row }.encode()))
        }
        (Encrypted::Login { registry }, Some(project)) => {
            let key = login::key(project.row.number, registry);
            let row = read(&state.rows, Table::Row, &key, login::decode)?;
            let row = row.filter(|row| row.sealed == from).map(|mut row| {
                row.sealed = to;
                login::encode(&row)
            });
            (key, row)
        }
        (Encrypted::AccessKey { id }, Some(project)) => {
            let key = project_table::token_key(project.row.number, id);
            let row = read(&state.rows, Table::Row, &key, project_table::decode_access_key)?;
            let row = row.flatten().filter(|row| row.ciphertext == from).map(|row| {
                project_table::encode_access_key(&AccessKeyRecord { ciphertext: to, ..row })
            });
            (key, row)
        }
    };
    if let Some(row) = row {
        first.into_iter().for_each(|key| activate(state, key));
        state.rows.put(Table::Row, key, row);
    }
    Ok(())
}
