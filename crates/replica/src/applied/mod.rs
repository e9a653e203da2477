//! The applied state: writing it to the store, reading it, and its effects.

pub(crate) mod book;
pub(crate) mod chains;
pub(crate) mod effects;
pub(crate) mod expiries;
pub(crate) mod progress;
pub(crate) mod reading;
pub(crate) mod reads;
mod row_cache;
pub(crate) mod staged;
pub(crate) mod state_writes;
