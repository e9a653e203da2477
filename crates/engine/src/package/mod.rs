//! Verbs of packages, one a file, and how a package comes to a code and goes with it.

pub(crate) mod append;
pub(crate) mod begin;
pub(crate) mod life;
mod reclaim;
pub(crate) mod share;
