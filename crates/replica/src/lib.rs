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

mod alarm;
mod applied;
mod bytes;
mod cluster;
mod event;
mod exclusive;
mod fatal;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod net;
mod options;
mod proposals;
mod raft;
mod replica;
pub mod reseed;
mod shared;
mod snapshots;
mod stored_version;
mod tasks;
mod world;

pub use bytes::DecodeError;
pub use cluster::addresses::OwnAddress;
pub use options::{ELECTION_TIMEOUT_MS, HEARTBEAT_INTERVAL_MS, ReplicaOptions};
pub use raft::log_store::LogStore;
pub use raft::state_machine::{SnapshotBuilder, StateMachine};
pub use raft::types::{EntryData, PeerNode, Types};
pub use raft::watch_channel::WatchChannel;
pub use replica::{Replica, ReplicaMetrics, StartError, open_storage};
pub use snapshots::snapshot::{SnapshotData, TransferCounts};
pub use stored_version::unserved_version;
pub use world::World;
