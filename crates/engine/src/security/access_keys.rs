//! Creates an access key. It is revoked, counted and swept as a token.

use bessemer_model::rejection::Named;
use bessemer_model::{AccessKeyRecord, ProjectId, Rejection};

use super::keys;
use crate::apply::work::check_bytes;
use crate::fault::Refusal;
use crate::project::create_token;
use crate::state::State;
use crate::tables::project;

/// The secret, header, nonce and authentication tag, with room to spare.
const CIPHERTEXT_BYTES_MAX: u64 = 256;

pub(super) fn create(
    state: &mut State,
    project: &ProjectId,
    key: &AccessKeyRecord,
) -> Result<(), Refusal> {
    let project = create_token::check(state, project, &key.token)?;
    if !key.token.id.is_access_key() {
        return Err(Rejection::SecretInvalid { why: "Not the id of an access key".into() }.into());
    }
    check_bytes(Named::Secret, key.ciphertext.len() as u64, CIPHERTEXT_BYTES_MAX)?;
    let first = keys::check(state, &key.ciphertext)?;
    first.into_iter().for_each(|key| keys::activate(state, key));
    create_token::change(state, project, &key.token.id, project::encode_access_key(key));
    Ok(())
}
