//! TLS for Bessemer's listeners and clients, on rustls with the `ring` provider.
//!
//! Clients use only [`client`] and [`web`]; everything else is behind the feature `server`.

#[cfg(feature = "server")]
pub mod certificate;
pub mod client;
mod explain;
#[cfg(feature = "server")]
pub mod handshakes;
#[cfg(feature = "server")]
pub mod identity;
#[cfg(feature = "server")]
pub mod issue;
#[cfg(feature = "server")]
pub mod peer;
mod pem;
mod provider;
#[cfg(feature = "server")]
pub mod server;
mod stream;
pub mod web;

pub use pem::Pem;
pub use provider::provider;
pub use stream::Stream;
