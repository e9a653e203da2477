//! The commands of `bessemer` that only call the API: their flags and output.
//!
//! Invariant: no server crate, RocksDB or Linux-only call. So a change to the server does not
//! recompile these commands.

pub mod cli;
pub mod commands;
pub mod overview;
pub mod standalone;
mod syntax;
pub mod tree;
