//! HTTP requests to URLs that users choose, and to the operator's collector of spans and identity
//! provider.
//!
//! Invariants: a socket is only ever connected to an address that the [`AddressPolicy`] allows, or
//! to the operator's [`Proxy`]; there are no redirects; a receiver cannot make a request hold time,
//! memory or sockets beyond fixed limits.

mod address;
mod client;
mod connector;
mod destinations;
#[cfg(test)]
mod fuzz;
mod oidc;
mod proxy;
mod request;
mod resolver;
mod response;
mod retry_after;
mod signature;
mod socket;

pub use address::AddressPolicy;
pub use client::{HttpOutbound, OutboundOptions};
pub use oidc::{OidcOptions, OidcProvider};
pub use proxy::Proxy;
