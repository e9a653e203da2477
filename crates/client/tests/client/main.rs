//! The stable API. Calls against a server are tested in `crates/gateway/tests`.
//!
//! The `released_` modules are programs for earlier releases, and the compiler is their test. If
//! one stops compiling, fix the client and not the program.

mod latest_declarations;
mod released_client;
mod released_latest;
mod released_types;
mod released_wire;
mod versions;
