//! The JSON of `/v1` for any message. It is not canonical proto3 JSON; the rules are in
//! `proto/bessemer/v1/options.proto`.
//!
//! Invariant: what one side writes, the other reads back as the same message.

mod read;
mod write;

pub use read::{LIST_TOO_LONG, read, read_from};
pub use write::Json;

use crate::reflect::{Field, Place};

/// Which side of an exchange a document is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// Read strictly, so that a misspelt setting is refused. Written without unset fields, so that
    /// an older server accepts it.
    Request,
    /// Written in full. Read leniently, so that a newer server may add fields and enum values.
    Response,
}

/// Whether an object has `field`: the whole document if `is_root`, else one inside it.
fn is_member(field: &Field, is_root: bool) -> bool {
    match field.place {
        Place::Body => true,
        Place::Path => !is_root && field.name != "project",
        Place::Query | Place::Elsewhere => false,
    }
}
