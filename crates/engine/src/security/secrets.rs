//! Stores and deletes the secrets of a project.

use bessemer_model::limits::{CODE_SECRETS_MAX, SECRET_BYTES_MAX, SECRETS_MAX};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::security::check_secret_name;
use bessemer_model::{ProjectId, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use super::{check_count, keys};
use crate::apply::work::check_bytes;
use crate::fault::{Fault, Refusal};
use crate::paging::{Page, each};
use crate::state::State;
use crate::tables::secret::{self, SecretRow};

/// Header, nonce and authentication tag, with room to spare.
const OVERHEAD_BYTES_MAX: usize = 128;

pub(super) fn put(
    state: &mut State,
    project: &ProjectId,
    name: Box<str>,
    ciphertext: Vec<u8>,
) -> Result<(), Refusal> {
    let project = state.project(project)?.row.number;
    check_secret_name(&name)?;
    let bytes_max = SECRET_BYTES_MAX + OVERHEAD_BYTES_MAX;
    check_bytes(Named::Secret, ciphertext.len() as u64, bytes_max as u64)?;
    let first = keys::check(state, &ciphertext)?;
    if !exists(state, project, &name)? && count(state, project)? >= SECRETS_MAX {
        let limit = SECRETS_MAX as u64;
        return Err(Rejection::OverQuota { what: Quotum::Secrets, limit }.into());
    }
    first.into_iter().for_each(|key| keys::activate(state, key));
    let key = secret::key(project, &name);
    let row = SecretRow { name, changed_at: state.now(), ciphertext };
    state.rows.put(Table::Row, key, row.encode());
    Ok(())
}

/// Revisions that name it stay; their tasks fail until it is set again.
pub(super) fn delete(state: &mut State, project: &ProjectId, name: &str) -> Result<(), Refusal> {
    let project = state.project(project)?.row.number;
    check_exists(state, project, name)?;
    state.rows.delete(Table::Row, secret::key(project, name));
    Ok(())
}

/// Checks the secrets that a new revision names.
pub(crate) fn check_used(state: &State, project: u64, names: &[Box<str>]) -> Result<(), Refusal> {
    check_count(Counted::Secrets, names.len(), CODE_SECRETS_MAX)?;
    names.iter().try_for_each(|name| check_exists(state, project, name))
}

pub(crate) fn check_exists(state: &State, project: u64, name: &str) -> Result<(), Refusal> {
    check_secret_name(name)?;
    match exists(state, project, name)? {
        true => Ok(()),
        false => Err(Rejection::SecretMissing { name: name.into() }.into()),
    }
}

fn exists(state: &State, project: u64, name: &str) -> Result<bool, Fault> {
    Ok(state.rows.show(Table::Row, &secret::key(project, name), &mut |_| ())?)
}

fn count(state: &State, project: u64) -> Result<usize, Fault> {
    let (mut count, page) = (0, Page::first(SECRETS_MAX));
    each(&state.rows, Table::Row, &secret::prefix(project), &page, &mut |_, _| count += 1)?;
    Ok(count)
}
