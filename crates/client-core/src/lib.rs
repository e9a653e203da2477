//! The implementation of the gRPC client, over the current types of `bessemer-wire-core`.
//!
//! The CLI and runners use it directly. Other programs use `bessemer-client`, which re-exports
//! several types from here, so a change to those types can break users' programs.

mod builder;
mod client;
mod consumer;
mod endpoints;
mod error;
mod fallback_file;
mod gather;
mod message;
mod operations;
mod outage;
mod producer;
mod queue;
mod runner;

pub use builder::ClientBuilder;
pub use client::Client;
pub use consumer::{Consumer, Delivery, Settled};
pub use error::{Error, Outcome};
pub use fallback_file::FallbackFile;
pub use message::{Envelope, Message, MessageId, envelope, milliseconds};
pub use operations::Responses;
pub use outage::Outage;
pub use producer::{Producer, Receipt};
pub use queue::Queue;
pub use runner::{Runner, RunnerLists, RunnerParts, TunnelFrames, Tunnels};
