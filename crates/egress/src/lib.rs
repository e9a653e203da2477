//! Egress of one machine: holds its addresses, enforces each project's source and destination
//! rules, and verifies the result.
//!
//! Not here: who owns or holds an address (crate `engine`), and containers (crate `runner`).
//! Where to begin: `agent.rs`, then `group.rs` for what a runner sees.
//! Invariant: a failure stops a project's traffic; it never gives it another source address.

mod address;
mod agent;
mod claim;
pub mod echo;
mod exit;
mod firewall;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group;
mod http;
mod kernel;
mod path;
pub mod provider;
mod reconcile;
mod settings;
mod slices;
mod state;
mod verify;

pub use agent::{AddressMetrics, Agent, Metrics, Options};
pub use exit::Exit;
pub use group::{AddressLease, Bridge, Group, Subnets, TaskNetwork, TaskNetworks};
pub use settings::{Keys, Settings, private_networks};
