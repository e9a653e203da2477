//! gRPC: every service of `proto/bessemer/v1`, health and reflection, by HTTP/2 without TLS.
//!
//! The same use cases as `/v1`, and two streams for who posts and consumes much. One call's way:
//! `connection.rs` → `door.rs` → `services.rs` → the file of its noun, or `produce.rs` and
//! `consume.rs`. Bad news becomes a status in `status.rs` alone.

mod arriving;
mod calls;
mod cluster;
mod connection;
mod consume;
mod door;
mod ending;
mod entered;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod gate;
mod gather;
mod gzip;
mod health;
mod in_flight;
mod inbound;
mod keep_alive;
mod logins;
mod messages;
mod pages;
mod produce;
mod projects;
mod queues;
mod reflection;
mod rpcs;
mod runners;
mod services;
mod shapes;
mod status;
mod tokens;
mod transactions;
mod upload;
mod work;

pub(crate) use door::Door;
