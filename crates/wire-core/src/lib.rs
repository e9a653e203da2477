//! The native protocol as Rust types: messages, operations and their JSON, for servers and clients.
//!
//! Everything in `generated/` is written from `proto/` by `tests/generate`, which also checks that
//! it is current. Not here: I/O, and what an operation does.

mod codec;
pub mod diff;
pub mod http;
pub mod json;
pub mod operation;
pub mod reflect;

pub use codec::{Codec, buffer_settings};
/// What every message can do: encode, decode, tell its length.
pub use prost::Message;

/// Package `bessemer.v1`. These types change with the protos; `bessemer-client` has stable ones.
pub mod v1 {
    include!("../generated/bessemer.v1.rs");
}

mod generated {
    include!("../generated/operations.rs");
}

/// All files of the protocol as an encoded `FileDescriptorSet`: what reflection shows.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/descriptors.bin");

/// The OpenAPI document of `/v1`.
pub const OPENAPI: &str = include_str!("../generated/openapi.json");

/// Thousandths of a CPU core as the API gives them.
pub fn cores(millicpus: u32) -> f64 {
    f64::from(millicpus) / 1_000.0
}
