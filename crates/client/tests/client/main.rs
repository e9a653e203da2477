//! The public API. Calls against a server are tested in `crates/gateway/tests`.

mod eager;
mod failures;
mod hooks;
mod latest;
mod latest_declarations;
mod signatures;
