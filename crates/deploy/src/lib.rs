//! Makes a project match an application's manifest, for `bessemer deploy` and `bessemer worker`.
//!
//! `app` reads the manifest, `live` the cluster, `plan` compares them, and `apply` writes.
//! `ownership` decides what a release may change.
//! Invariant: nothing is written before a plan without problems exists, and none of a deploy's
//! state is on this machine.

pub mod aliases;
pub mod app;
pub mod apply;
pub mod arity;
pub mod build;
pub mod codes;
pub mod diff;
pub mod document;
pub mod env_file;
mod history;
mod hooks;
pub mod keys;
pub mod limits;
pub mod live;
pub mod lock;
pub mod manifest;
pub mod notifications;
pub mod origin;
pub mod ownership;
pub mod packing;
mod pending;
pub mod plan;
pub mod receivers;
mod schema;
mod setting;
pub mod signature;
mod sweeper;
mod syntax;
mod task_options;
#[cfg(test)]
mod tests;
pub mod triggers;
pub mod unfinished;
