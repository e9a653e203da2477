//! Verbs of schedules, one a file, and the way of a slot: it comes (`fire.rs`), makes a task (`overlap.rs`),
//! and the next one is waited for (`next.rs`).

pub(crate) mod cancel;
pub(crate) mod create;
pub(crate) mod fire;
pub(crate) mod name;
pub(crate) mod next;
pub mod overlap;
pub(crate) mod pause;
pub(crate) mod plan;
pub(crate) mod run;
pub(crate) mod update;
