//! One command each.

pub mod access_key;
pub mod attention;
pub mod audit;
pub mod backup;
pub mod bench;
pub mod cluster;
pub mod code;
pub mod config;
pub mod console;
pub mod context;
pub mod dev;
pub mod doctor;
pub mod egress;
mod expiry;
pub mod node;
pub mod output;
pub mod pool;
pub mod project;
pub mod queue;
pub mod quota;
pub mod reference;
pub mod registry;
mod results;
pub mod route;
pub mod run;
pub mod runner;
pub mod schedule;
pub mod secret;
pub mod stats;
mod stream;
pub mod task;
pub mod token;
mod trace;
mod webhook;
mod what;

/// An option in seconds as the milliseconds that the API takes.
fn ms(seconds: Option<u64>) -> Option<u64> {
    seconds.map(|seconds| seconds.saturating_mul(1000))
}
