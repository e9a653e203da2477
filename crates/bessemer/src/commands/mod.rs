//! One command each.

pub mod bench;
pub mod cluster;
pub mod code;
pub mod config;
pub mod dev;
pub mod node;
mod output;
pub mod pool;
pub mod project;
pub mod queue;
pub mod quota;
pub mod reference;
pub mod registry;
pub mod run;
pub mod runner;
pub mod schedule;
mod stream;
pub mod task;
pub mod token;
mod what;
