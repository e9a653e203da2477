//! How the client commands reach a cluster: typed operations over the `/v1` HTTP API.
//!
//! Not here: which operations a command sends, and its output (`commands`).

pub mod access;
mod attempts;
pub mod cluster_file;
pub mod contexts;
mod errors;
pub mod http;
pub mod pages;
mod projects;
pub mod session;
pub mod tasks;
pub mod transfer;
