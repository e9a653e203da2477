//! What an entry of the log means: queues, messages, projects, tokens, as a pure state machine.
//!
//! Not here: clocks, disks, networks, threads, who leads, and what a client is told in the end.
//! Entries go into `Engine::apply` in order; outcomes, effects and rows come out, the same on
//! every node. State is reached through `seam::kv` alone.
//!
//! Where to begin: `transcripts/post_reserve_ack.txt`, then `queue/ack.rs`, then `apply/mod.rs`.

mod application;
mod apply;
mod code;
mod codec;
mod deployment;
mod egress;
mod engine;
mod fault;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod group;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;
#[cfg(feature = "invariants")]
pub mod invariants;
mod json;
mod limit;
mod loops;
mod notify;
mod outbox;
mod package;
mod paging;
mod pool;
mod project;
mod push;
mod queries;
mod queue;
mod reference;
mod route;
mod runner;
mod schedule;
mod security;
mod state;
mod stats;
mod step;
mod stream;
mod tables;
mod task;
mod task_group;

#[cfg(feature = "mutants")]
pub use apply::retry::forget_keyed_outcomes;
pub use apply::told::{Applied, PartResult, PartTold, Told};
pub use codec::entry;
pub use codec::request::{decode_request, encode_request};
pub use engine::Engine;
pub use entry::{
    Batch, Part, decode_batch, decode_part, encode_batch, encode_part, join_part, peek_part,
};
pub use fault::{DecodeError, Fault};
pub use group::detach::{Detach, expiring_by, unshared_secret};
pub use queries::*;
pub use state::counts::RowCounts;
