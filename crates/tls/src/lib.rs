//! TLS for Bessemer's listeners and clients, on rustls with the `ring` provider.

pub mod identity;
pub mod issue;
