//! Verbs of pools, one a file; the rule by which some of their slots are a project's own; and their aim.
//!
//! Not here: who serves a pool (`runner/join.rs`).

pub(crate) mod aim;
pub(crate) mod delete;
pub(crate) mod lookup;
pub(crate) mod put;
pub(crate) mod restriction;
pub(crate) mod standing;
