//! Maintains the statistics: counters, a project's history, and daily usage.
//!
//! Not here: their layout (`tables/stats.rs`) and their reads (`reads/read_stats.rs`).
//! Invariants: no command's outcome depends on them; at cluster version 1 nothing here writes;
//! counting a message writes no row of its own, except for one sample per project and step.

pub(crate) mod age;
pub(crate) mod history;
pub(crate) mod messages;
pub(crate) mod tasks;
