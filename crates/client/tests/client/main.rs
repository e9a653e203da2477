//! The stable API. Calls against a server are tested in `crates/gateway/tests`.
//!
//! The `released_` modules are a program for release 0.2.0, and the compiler is their test. If one
//! stops compiling, fix the client and not the program.

mod released_client;
mod released_types;
mod released_wire;
mod versions;
