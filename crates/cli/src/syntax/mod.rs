//! Parsers of users' files.
//!
//! Invariant: they import nothing of this crate but `text`, so `tests/fuzz` compiles them alone.

pub mod env_file;
#[cfg(test)]
mod fuzz;
pub mod requirements;
