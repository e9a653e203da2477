//! Lookups of the active encryption key, operator tokens and sign-ins.

use bessemer_model::limits::OPERATOR_TOKENS_MAX;
use bessemer_model::sign_in::{SIGN_INS_MAX, SignInRecord};
use bessemer_model::{KeyId, TokenId, TokenRecord};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::prefixes::row;
use crate::tables::{
    operator as operator_table, project, read, secret as secret_table, sign_in as sign_in_table,
};

/// The key that new ciphertexts must have; `None` until the group has stored one.
pub fn active_key(view: &dyn KvRead) -> Result<Option<KeyId>, Fault> {
    read(view, Table::Row, row::ACTIVE_KEY.bytes(), secret_table::decode_key)
}

/// Expired tokens are returned too.
pub fn operator(view: &dyn KvRead, id: &TokenId) -> Result<Option<TokenRecord>, Fault> {
    read(view, Table::Row, &operator_table::key(id), project::decode_token)
}

/// All operator tokens, by ascending id.
pub fn operators(view: &dyn KvRead) -> Result<Vec<TokenRecord>, Fault> {
    let mut rows = Vec::new();
    let all = Page::first(OPERATOR_TOKENS_MAX);
    each(view, Table::Row, row::OPERATOR_TOKEN.bytes(), &all, &mut |_, value| {
        rows.push(project::decode_token(value));
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}

/// All sign-ins, by ascending id.
pub fn sign_ins(view: &dyn KvRead) -> Result<Vec<SignInRecord>, Fault> {
    let mut rows = Vec::new();
    each(view, Table::Row, row::SIGN_IN.bytes(), &Page::first(SIGN_INS_MAX), &mut |_, value| {
        rows.push(sign_in_table::decode(value));
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}
