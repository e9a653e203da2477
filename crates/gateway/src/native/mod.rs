//! `/v1`: the native JSON API. Its routes and JSON come from `proto/bessemer/v1`.
//!
//! Written by hand are only the routes whose request or response is not JSON: uploads, packages,
//! logs, events, webhooks, invocations and results. Errors are problem documents.

mod codes;
mod events;
mod invocations;
mod logs;
pub(crate) mod problem;
mod routes;
pub(crate) mod stream_urls;

pub(crate) use routes::{router, table};
