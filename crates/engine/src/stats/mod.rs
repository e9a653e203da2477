//! Maintains the statistics: counters, history, daily usage, and who was seen when.
//!
//! Not here: their layout (`tables/stats.rs`) and their reads (`queries/read_stats.rs`).
//! Invariants: no command's outcome depends on them; at cluster version 1 nothing here writes;
//! counting a message writes no row of its own, except for one sample per project, queue and step.

pub(crate) mod activity;
pub(crate) mod age;
pub(crate) mod failures;
pub(crate) mod history;
pub(crate) mod messages;
pub(crate) mod tasks;
