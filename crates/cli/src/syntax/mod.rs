//! Parsers of users' arguments.
//!
//! Invariant: they import nothing of this crate, so `tests/fuzz` compiles them alone.

pub mod attribute;
pub mod egress_rule;
#[cfg(test)]
mod fuzz;
