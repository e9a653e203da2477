//! Secrets, access keys, encryption keys, operator tokens, the audit log, and fencing of attempts.
//!
//! Not here: who may do what, and encryption; the engine sees only ciphertexts.

mod access_keys;
pub(crate) mod audit;
pub(crate) mod fence;
pub(crate) mod keys;
pub(crate) mod lookup;
mod operators;
pub(crate) mod secrets;
pub mod sign_ins;

use bessemer_model::limits::{PATTERN_BYTES_MAX, PERMISSIONS_MAX};
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::{Outcome, Permission, ProjectId, Rejection, ScopedAction, SecurityCommand};

use crate::fault::Refusal;
use crate::queue::check_length;
use crate::state::State;
use crate::stats::activity;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: SecurityCommand,
) -> Result<Outcome, Refusal> {
    match command {
        SecurityCommand::PutSecret { name, ciphertext } => {
            secrets::put(state, project, name, ciphertext)?;
        }
        SecurityCommand::DeleteSecret { name } => secrets::delete(state, project, &name)?,
        SecurityCommand::ActivateKey { key, from } => keys::rotate(state, from, key)?,
        SecurityCommand::Reencrypt { what, from, to } => {
            keys::reencrypt(state, project, &what, &from, to)?;
        }
        SecurityCommand::CreateOperator { token } => {
            operators::create(state, &token)?;
            return Ok(Outcome::TokenCreated { id: token.id });
        }
        SecurityCommand::RevokeOperator { id } => operators::revoke(state, id)?,
        SecurityCommand::CreateAccessKey { key } => {
            access_keys::create(state, project, &key)?;
            return Ok(Outcome::TokenCreated { id: key.token.id });
        }
        SecurityCommand::SignIn { record } => sign_ins::create(state, &record)?,
        SecurityCommand::SignOut { subject, id } => sign_ins::end(state, &subject, id.as_ref())?,
        SecurityCommand::Record => {}
        SecurityCommand::RecordActivity { sightings } => {
            activity::record(state, project, sightings)?;
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn check_permissions(allow: &[Permission]) -> Result<(), Rejection> {
    check_count(Counted::Permissions, allow.len(), PERMISSIONS_MAX)?;
    allow.iter().try_for_each(|one| check_length(Named::Pattern, &one.pattern, PATTERN_BYTES_MAX))
}

/// For the permissions of tasks and access keys.
pub(crate) fn check_no_work(allow: &[Permission]) -> Result<(), Rejection> {
    match allow.iter().find(|one| one.action == ScopedAction::Work) {
        Some(one) => Err(Rejection::setting(format!(
            "Only a token can have the permission {one}. Use `bessemer token create --worker`"
        ))),
        None => Ok(()),
    }
}

fn check_count(what: Counted, count: usize, count_max: usize) -> Result<(), Rejection> {
    if count <= count_max {
        return Ok(());
    }
    Err(Rejection::CountOutOfRange { what, count: count as u64, count_max: count_max as u64 })
}
