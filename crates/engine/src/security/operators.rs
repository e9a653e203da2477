//! Creates and revokes operator tokens. Only a hash of each secret is stored.

use bessemer_model::limits::{OPERATOR_TOKENS_MAX, TOKEN_ID_BYTES_MAX, TOKEN_NAME_BYTES_MAX};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{Rejection, TokenId, TokenRecord};
use bessemer_seam::kv::Table;

use crate::fault::Refusal;
use crate::queue::check_length;
use crate::security::lookup::{operator, operators};
use crate::state::State;
use crate::stats::activity;
use crate::tables::{operator as table, project};

pub(super) fn create(state: &mut State, token: &TokenRecord) -> Result<(), Refusal> {
    check_length(Named::TokenId, token.id.as_str(), TOKEN_ID_BYTES_MAX)?;
    check_length(Named::TokenName, &token.name, TOKEN_NAME_BYTES_MAX)?;
    let known = operators(&state.rows)?;
    if known.iter().any(|known| known.id == token.id) {
        return Err(Rejection::TokenExists { token: token.id.clone() }.into());
    }
    if known.len() >= OPERATOR_TOKENS_MAX {
        let limit = OPERATOR_TOKENS_MAX as u64;
        return Err(Rejection::OverQuota { what: Quotum::OperatorTokens, limit }.into());
    }
    state.rows.insert(Table::Row, table::key(&token.id), project::encode_token(token));
    activity::token_created(state, None, &token.id);
    Ok(())
}

pub(super) fn revoke(state: &mut State, id: TokenId) -> Result<(), Refusal> {
    if operator(&state.rows, &id)?.is_none() {
        return Err(Rejection::TokenMissing { token: id }.into());
    }
    state.rows.delete(Table::Row, table::key(&id));
    activity::token_revoked(state, None, &id);
    Ok(())
}
