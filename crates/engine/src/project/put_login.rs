//! Put login: what runners tell a registry for a project from now on.

use bessemer_model::limits::{
    LOGIN_PASSWORD_BYTES_MAX, LOGIN_USER_BYTES_MAX, LOGINS_MAX, REGISTRY_BYTES_MAX,
};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::work::SealedLogin;
use bessemer_model::{KeyId, Outcome, ProjectId, Rejection};
use bessemer_seam::kv::Table;

use crate::apply::work::check_bytes;
use crate::fault::{Fault, Refusal};
use crate::security::keys;
use crate::state::State;
use crate::tables::{end_of, login};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    login: &SealedLogin,
) -> Result<Outcome, Refusal> {
    let number = check(state, project, login)?;
    if let Some(first) = keys::check(state, &login.sealed)? {
        keys::activate(state, first);
    }
    change(state, number, login);
    Ok(tell())
}

/// Gives the project's number.
fn check(state: &mut State, project: &ProjectId, login: &SealedLogin) -> Result<u64, Refusal> {
    let number = state.project(project)?.row.number;
    let SealedLogin { registry, user, sealed } = login;
    let header = KeyId::of(sealed).map_or(0, |_| KeyId::HEADER_BYTES);
    for (what, bytes, bytes_max) in [
        (Named::Registry, registry.len(), REGISTRY_BYTES_MAX),
        (Named::LoginUser, user.len(), LOGIN_USER_BYTES_MAX),
        (Named::LoginPassword, sealed.len() - header, LOGIN_PASSWORD_BYTES_MAX),
    ] {
        check_bytes(what, bytes as u64, bytes_max as u64)?;
    }
    let prefix = login::prefix(number);
    let max = LOGINS_MAX as usize;
    let there = state.rows.list(Table::Row, &prefix, &end_of(&prefix), max).map_err(Fault::from)?;
    let key = login::key(number, registry);
    if there.len() as u64 == LOGINS_MAX && there.iter().all(|(one, _)| *one != key) {
        return Err(Rejection::OverQuota { what: Quotum::Logins, limit: LOGINS_MAX }.into());
    }
    Ok(number)
}

fn change(state: &mut State, project: u64, login: &SealedLogin) {
    state.rows.put(Table::Row, login::key(project, &login.registry), login::encode(login));
}

fn tell() -> Outcome {
    Outcome::Done
}
