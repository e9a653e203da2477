//! The protocol of Bessemer as Rust types: what `proto/bessemer/v1` says, for the gRPC door and its
//! clients.
//!
//! Not here: anything written by hand, but for the codec. `tests/generated.rs` compares the code with the protos.

mod codec;

/// What every message can do: encode, decode, tell its length.
pub use prost::Message;

/// Package `bessemer.v1`.
pub mod v1 {
    include!("../generated/bessemer.v1.rs");
}

/// All files of the protocol as an encoded `FileDescriptorSet`: what reflection shows.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/descriptors.bin");

/// The document of `/v1` for programs: OpenAPI, written from the same files.
pub const OPENAPI: &str = include_str!("../generated/openapi.json");
