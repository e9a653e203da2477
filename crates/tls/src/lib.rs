//! TLS for Bessemer's listeners and clients, on rustls with the `ring` provider.
//!
//! Clients use only [`client`] and [`web`]; everything else is behind the feature `server`.

mod addresses;
mod algorithms;
#[cfg(feature = "server")]
pub mod certificate;
pub mod client;
mod der;
mod explain;
pub mod external;
mod formats;
#[cfg(feature = "server")]
pub mod handshakes;
#[cfg(feature = "server")]
pub mod identity;
#[cfg(feature = "server")]
pub mod issue;
#[cfg(feature = "server")]
mod key;
#[cfg(feature = "server")]
pub mod peer;
mod pem;
mod provider;
#[cfg(feature = "server")]
pub mod server;
mod stream;
pub mod web;

pub use pem::{Pem, Purpose, encode_certificates};
pub use provider::provider;
pub use stream::Stream;
