//! Verbs of codes, one a file.

pub(crate) mod aliases;
pub(crate) mod defaults;
pub(crate) mod delete;
pub(crate) mod limits;
pub(crate) mod lookup;
pub(crate) mod move_waiting;
pub(crate) mod pause;
pub(crate) mod policy;
pub mod put;
pub(crate) mod unknown;
pub(crate) mod window;
