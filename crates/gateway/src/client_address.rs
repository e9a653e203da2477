//! The address of the client behind a request, for the audit log and for authentication failures.

use std::net::SocketAddr;
use std::sync::Arc;

/// A request extension, set once per connection: the IP address of the TCP peer. Headers such as
/// `X-Forwarded-For` are not consulted, since any client can send them.
#[derive(Clone, Default, Debug)]
pub(crate) struct ClientAddress(pub Arc<str>);

impl ClientAddress {
    pub fn new(address: SocketAddr) -> ClientAddress {
        ClientAddress(address.ip().to_canonical().to_string().into())
    }
}
