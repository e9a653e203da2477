//! The openraft integration: its types and configuration, log store, state machine and network.

pub(crate) mod codec;
pub(crate) mod commits;
#[cfg(test)]
pub(crate) mod compat_tests;
pub(crate) mod config;
pub(crate) mod log_store;
pub(crate) mod network;
pub(crate) mod session;
pub(crate) mod state_machine;
pub(crate) mod types;
pub(crate) mod watch_channel;
