//! The native protocol for programs that use `bessemer-client`: messages, operations and their JSON.
//!
//! Invariant: [`v1`] is the client's frozen module, so a program can import a type from either
//! crate. The server uses `bessemer-wire-core`, whose types change with the protos.

pub use bessemer_client::v1;
pub use bessemer_wire_core::{
    Codec, DESCRIPTORS, Message, OPENAPI, http, json, operation, reflect,
};

include!("../generated/with_operations.rs");
