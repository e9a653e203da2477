//! Manifests of snapshots, the pointer to the state, a data directory's identity, `durable-end`.
//!
//! Compiles these files of `bessemer-storage` by themselves: the crate would bring RocksDB.
#![no_main]
#![allow(dead_code)]

#[path = "../../../crates/storage/src/boot.rs"]
mod boot;
#[path = "../../../crates/storage/src/files.rs"]
mod files;
#[path = "../../../crates/storage/src/fuzz.rs"]
mod fuzz;
#[path = "../../../crates/storage/src/log_end.rs"]
mod log_end;
#[path = "../../../crates/storage/src/rebuild.rs"]
mod rebuild;
#[path = "../../../crates/storage/src/sealed.rs"]
mod sealed;
#[path = "../../../crates/storage/src/state"]
mod state {
    pub(crate) mod manifest;
    pub(crate) mod pointer;
}

bessemer_fuzz::target!(fuzz::file);
