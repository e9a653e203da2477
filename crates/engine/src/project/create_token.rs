//! Create token: keeps a token's record, never its secret.
//!
//! Not here: minting and checking secrets (the use cases).
//! Invariant: a token id names at most one token of all live projects.

use bessemer_model::limits::{TOKEN_ID_BYTES_MAX, TOKEN_NAME_BYTES_MAX};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{Outcome, ProjectId, Rejection, TokenId, TokenRecord};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::security::{check_no_work, check_permissions};
use crate::state::{OpenProject, State};
use crate::stats::activity;
use crate::tables::project::{self, TokenOwner};
use crate::tables::read;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    token: &TokenRecord,
) -> Result<Outcome, Refusal> {
    let project = check(state, project, token)?;
    change(state, project, &token.id, project::encode_token(token));
    Ok(tell(token))
}

pub(crate) fn check(
    state: &State,
    project: &ProjectId,
    token: &TokenRecord,
) -> Result<OpenProject, Refusal> {
    let project = state.project(project)?;
    check_length(Named::TokenId, token.id.as_str(), TOKEN_ID_BYTES_MAX)?;
    if !token.name.is_empty() {
        check_length(Named::TokenName, &token.name, TOKEN_NAME_BYTES_MAX)?;
    }
    check_permissions(&token.allow)?;
    if token.id.is_access_key() {
        check_no_work(&token.allow)?;
    }
    if let Some(one) = token.allow.iter().find(|one| one.is_application) {
        let why = format!("Only a code package can have the permission {one}. Use ACTION:PATTERN");
        return Err(Rejection::setting(why).into());
    }
    if is_taken(state, &token.id)? {
        return Err(Rejection::TokenExists { token: token.id.clone() }.into());
    }
    let limit = project.row.quota.tokens_max;
    if project.row.usage.tokens >= limit {
        return Err(Rejection::OverQuota { what: Quotum::Tokens, limit }.into());
    }
    Ok(project)
}

/// Whether a live project has a token of this id.
fn is_taken(state: &State, token: &TokenId) -> Result<bool, Fault> {
    let key = project::owner_key(token);
    match read(&state.rows, Table::Row, &key, TokenOwner::decode)? {
        None => Ok(false),
        Some(owner) => {
            let project = state.find_project(&owner.project)?;
            Ok(project.is_some_and(|project| project.row.number == owner.number))
        }
    }
}

pub(crate) fn change(state: &mut State, mut project: OpenProject, id: &TokenId, row: Vec<u8>) {
    let number = project.row.number;
    state.rows.insert(Table::Row, project::token_key(number, id), row);
    let owner = TokenOwner { number, project: project.id.clone() };
    state.rows.put(Table::Row, project::owner_key(id), owner.encode());
    activity::token_created(state, Some(number), id);
    project.row.usage.tokens += 1;
    state.save_project(&project);
}

fn tell(token: &TokenRecord) -> Outcome {
    Outcome::TokenCreated { id: token.id.clone() }
}
