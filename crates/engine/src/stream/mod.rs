//! Streams: the items and the progress of a job, in one order across all of its tries.
//!
//! Not here: reading, and a job's own `end`, which follows from its tries (`read_stream.rs`).
//! Invariants: chunks get rising numbers; only a progress chunk is deleted before its stream; a
//! restart precedes the items of an attempt that replaces earlier ones.

pub(crate) mod append;
pub(crate) mod life;
mod open;
pub(crate) mod progress;
