//! Parsers of an application's files.
//!
//! Invariant: they import nothing of this crate, so `tests/fuzz` compiles them alone.

pub mod env_file;
#[cfg(test)]
mod fuzz;
pub mod requirements;
