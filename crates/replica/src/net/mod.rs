//! The peer protocol: messages, handshake, connection pool and server.

pub(crate) mod link;
pub(crate) mod origin;
pub(crate) mod peers;
pub(crate) mod pool;
pub(crate) mod server;
pub(crate) mod wire;
