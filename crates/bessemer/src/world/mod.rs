//! The production world: tokio, TCP, real files, RocksDB.

pub mod log_driver;
mod raft_runtime;
pub mod real;
#[cfg(test)]
mod suite;
pub mod tokio_runtime;
