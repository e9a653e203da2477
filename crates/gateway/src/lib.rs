//! The doors of Bessemer: HTTP `/3` (IronMQ v3), `/v1` (native JSON), gRPC, SQS, beanstalkd, health
//! and metrics.
//!
//! Not here: deciding, storing, agreeing. A door reads bytes, calls one use case of `service`, and
//! writes bytes. One door never imports another.
//! Invariants: every request ends in one answer of its door's shape; every connection, body and
//!   wait is bounded in size and time.

mod arguments;
mod auth_events;
mod beanstalkd;
mod call;
mod client_address;
mod console;
mod drain;
mod form;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod grpc;
mod handlers;
mod handshake;
mod iron;
mod ironmq;
mod ironworker;
mod json;
mod limits;
mod linger;
mod listen;
mod metrics;
mod names;
mod native;
mod ops;
mod pipeline;
mod probes;
mod python_bytes;
mod readiness;
mod reply;
mod respond;
mod results;
mod route_table;
mod routed;
mod spool;
mod sqs;
mod tls;
mod trace_context;
mod turnstile;
mod webhook;
mod wire;

pub use beanstalkd::{BeanstalkdOptions, serve_beanstalkd};
pub use console::ConsoleOptions;
pub use drain::DrainLimit;
pub use grpc::Tunnels;
pub use handlers::doctor::Examiner;
pub use limits::HttpOptions;
pub use listen::serve_http;
pub use metrics::DoorMetrics;
pub use ops::{OpsHandles, label_value, serve_ops};
pub use route_table::routes;
