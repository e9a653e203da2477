//! Operator tokens. `o` token id → a token row, as in `project.rs`.

use bessemer_model::TokenId;

pub(crate) const ALL: &[u8] = b"o";

pub(crate) fn key(id: &TokenId) -> Vec<u8> {
    [ALL, id.as_str().as_bytes()].concat()
}
