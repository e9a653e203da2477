//! The transport between nodes: TCP streams with an authenticated handshake, and the listeners of a node.
//!
//! Not here: what the messages mean (crate `replica`).

pub mod greeting;
pub mod listener;
pub mod security;
pub mod tcp_net;
