//! gRPC: every service of `proto/bessemer/v1`, health and reflection, by HTTP/2 without TLS.
//!
//! A call goes through `connection.rs`, `door.rs` and `serve.rs` to its handler; streams have files of
//! their own. Errors become a status in `status.rs` alone.

mod arriving;
mod calls;
mod connection;
mod consume;
mod door;
mod ending;
mod entered;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod gate;
mod gather;
mod gzip;
mod health;
mod in_flight;
mod inbound;
mod keep_alive;
mod produce;
mod reflection;
pub(crate) mod rpcs;
mod runners;
mod serve;
mod status;
mod streamed;
pub(crate) mod successor;
mod tunnel;
mod unary;
mod upload;

pub(crate) use door::Door;
pub(crate) use rpcs::OPEN;
pub use tunnel::Tunnels;
