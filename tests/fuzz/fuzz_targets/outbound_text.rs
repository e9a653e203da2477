//! Responses of subscribers and proxies, `Retry-After` and proxy settings.
//!
//! Compiles these files of `bessemer-outbound` alone: the crate would bring `openidconnect`.
#![no_main]
#![allow(dead_code)]

#[path = "../../../crates/outbound/src/fuzz.rs"]
mod fuzz;
#[path = "../../../crates/outbound/src/proxy.rs"]
mod proxy;
#[path = "../../../crates/outbound/src/request.rs"]
mod request;
#[path = "../../../crates/outbound/src/response.rs"]
mod response;
#[path = "../../../crates/outbound/src/retry_after.rs"]
mod retry_after;
#[path = "../../../crates/outbound/src/signature.rs"]
mod signature;

bessemer_fuzz::target!(fuzz::text);
