//! HTTP requests to URLs that users choose, and to the operator's collector of spans.
//!
//! Invariants: a socket is only ever connected to an address that the [`AddressPolicy`] allows;
//! there are no redirects and no proxies; a receiver cannot make a request hold time, memory or
//! sockets beyond fixed limits.

mod address;
mod client;
mod connector;
mod destinations;
mod request;
mod resolver;
mod response;
mod signature;
mod socket;

pub use address::AddressPolicy;
pub use client::{HttpOutbound, OutboundOptions};
