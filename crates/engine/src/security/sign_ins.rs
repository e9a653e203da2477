//! Creates and ends sign-ins. Each command also removes the expired ones.
//!
//! Invariants: there are at most `SIGN_INS_MAX` rows, and `PERSON_SIGN_INS_MAX` of one subject; a
//! sign-in never displaces another person's.

use bessemer_model::limits::TOKEN_ID_BYTES_MAX;
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::sign_in::{
    PERSON_SIGN_INS_MAX, SIGN_IN_GROUPS_MAX, SIGN_IN_TEXT_BYTES_MAX, SIGN_INS_MAX, SignInRecord,
};
use bessemer_model::{Millis, Rejection, TokenId};
use bessemer_seam::kv::Table;

use super::check_count;
use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::security::lookup::sign_ins;
use crate::state::State;
use crate::tables::sign_in as table;

pub(super) fn create(state: &mut State, new: &SignInRecord) -> Result<(), Refusal> {
    for id in check(sign_ins(&state.rows)?, new, state.now())? {
        state.rows.delete(Table::Row, table::key(&id));
    }
    state.rows.insert(Table::Row, table::key(&new.id), table::encode(new));
    Ok(())
}

/// Returns the sign-ins to remove.
pub fn check(
    all: Vec<SignInRecord>,
    new: &SignInRecord,
    now: Millis,
) -> Result<Vec<TokenId>, Rejection> {
    check_length(Named::TokenId, new.id.as_str(), TOKEN_ID_BYTES_MAX)?;
    check_count(Counted::Permissions, new.groups.len(), SIGN_IN_GROUPS_MAX)?;
    for text in [&new.issuer, &new.subject, &new.name].into_iter().chain(&new.groups) {
        check_length(Named::TokenName, text, SIGN_IN_TEXT_BYTES_MAX)?;
    }
    if all.iter().any(|known| known.id == new.id) {
        return Err(Rejection::TokenExists { token: new.id.clone() });
    }
    let (live, expired): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|known| now < known.expires_at);
    let own: Vec<_> = live.iter().filter(|known| known.subject == new.subject).collect();
    assert!(own.len() <= PERSON_SIGN_INS_MAX, "a person has too many sign-ins");
    let first = own.iter().copied().min_by_key(|known| known.expires_at);
    let displaced = first.filter(|_| own.len() == PERSON_SIGN_INS_MAX);
    if displaced.is_none() && live.len() >= SIGN_INS_MAX {
        let limit = SIGN_INS_MAX as u64;
        return Err(Rejection::OverQuota { what: Quotum::SignIns, limit });
    }
    Ok(expired.iter().chain(displaced).map(|known| known.id.clone()).collect())
}

pub(super) fn end(state: &mut State, subject: &str, id: Option<&TokenId>) -> Result<(), Fault> {
    for known in sign_ins(&state.rows)? {
        let is_named = *known.subject == *subject && id.is_none_or(|id| *id == known.id);
        if is_named || known.expires_at <= state.now() {
            state.rows.delete(Table::Row, table::key(&known.id));
        }
    }
    Ok(())
}
