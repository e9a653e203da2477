//! Parsers of users' files and arguments.
//!
//! Invariant: they import nothing of this crate but `text`, so `tests/fuzz` compiles them alone.

pub mod attribute;
pub mod egress_rule;
pub mod env_file;
#[cfg(test)]
mod fuzz;
pub mod requirements;
pub mod url;
