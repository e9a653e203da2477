//! Agreement: one node's replica of a group's log and state. The home of openraft.
//!
//! Not here: HTTP, authorization, containers, what a command means, files, sockets.
//! Generic over its [`World`]: runtime, network, log disk, state store. Production and the
//! simulation run the same code.
//!
//! The way of a request: `replica.rs` propose → `proposer.rs` a place in this node's lane →
//! `lane.rs` to the leader → `forward.rs` and `intake.rs` into an entry → `log_store.rs` and
//! `session.rs` to every log → `state_machine.rs` applied on every node → back to `proposer.rs`,
//! where the node that owns the lane answers the caller.

mod book;
mod bytes;
mod codec;
#[cfg(test)]
mod compat_tests;
mod config;
mod disk;
mod effects;
mod event;
mod expiries;
mod fatal;
mod follow;
mod forward;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod growth;
mod health;
mod intake;
mod lane;
mod link;
mod log_store;
mod membership;
mod network;
mod options;
mod pace;
mod peers;
mod pool;
mod probes;
mod progress;
mod proposer;
mod rate_limits;
mod reading;
mod reads;
mod replica;
mod report_codec;
mod reports;
mod retention;
mod role;
mod server;
mod session;
mod shared;
mod snapshot;
mod snapshot_receive;
mod snapshot_send;
mod staged;
mod state_machine;
mod state_writes;
mod steering;
mod tasks;
mod ticker;
mod types;
mod versions;
mod watch;
mod wire;
mod world;

pub use bytes::DecodeError;
pub use log_store::LogStore;
pub use options::{ELECTION_TIMEOUT_MS, HEARTBEAT_INTERVAL_MS, ReplicaOptions};
pub use replica::{Replica, ReplicaMetrics, StartError, open_storage};
pub use snapshot::{SnapshotData, TransferCounts};
pub use state_machine::{SnapshotBuilder, StateMachine};
pub use types::{EntryData, PeerNode, Types};
pub use world::World;
