//! Operator tokens. `o` token id → a token row, as in `project.rs`.

use crate::tables::prefixes::row;
use bessemer_model::TokenId;

pub(crate) fn key(id: &TokenId) -> Vec<u8> {
    [row::OPERATOR_TOKEN.bytes(), id.as_str().as_bytes()].concat()
}
