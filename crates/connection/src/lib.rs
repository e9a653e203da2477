//! How a command or a worker reaches a cluster: its connection settings, and typed operations over
//! the `/v1` HTTP API. Their exit codes, warnings and input text are here too.
//!
//! Not here: which operations a command sends, and its output (crate `cli`).

pub mod access;
mod attempts;
pub mod cluster_file;
pub mod contexts;
mod errors;
pub mod exit;
#[cfg(test)]
mod fuzz;
pub mod http;
pub mod pages;
mod projects;
pub mod random;
pub mod session;
pub mod single;
pub mod tasks;
pub mod terminal;
pub mod text;
pub mod toml_text;
pub mod transfer;
mod url;
