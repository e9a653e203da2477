//! Netlink requests: what needs no `nft` program, or is too frequent to start one.
//!
//! All calls block, so all but `Generation::get` belong in `blocking`. Source: netlink(7).

pub(crate) mod conntrack;
pub(crate) mod routing;

use std::io;
use std::sync::{Mutex, PoisonError};

use bessemer_shim::netlink::{
    ACK, DUMP, INET, INET6, NESTED, Socket, attribute, bytes_at, fixed, push_attribute,
};
use rustix::net::netlink;

/// Of `struct nfgenmsg`, which starts every netfilter message.
const NETFILTER_HEADER_BYTES: usize = 4;

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Reads the nftables generation id, which each transaction in this namespace raises by one.
///
/// The socket stays open, because closing one waits for the nftables commit lock.
#[derive(Default)]
pub(crate) struct Generation(Mutex<Option<Socket>>);

impl Generation {
    /// Takes microseconds. Needs `CAP_NET_ADMIN`.
    pub fn get(&self) -> io::Result<u32> {
        const GET_GENERATION: u16 = (10 << 8) | 16;
        const ID: u16 = 1;
        let mut socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let socket = match &mut *socket {
            Some(socket) => socket,
            closed => closed.insert(Socket::open(Some(netlink::NETFILTER))?),
        };
        let mut id = None;
        socket.request(GET_GENERATION, ACK, &[0; NETFILTER_HEADER_BYTES], |body| {
            id = body.get(NETFILTER_HEADER_BYTES..).and_then(|all| fixed(all, ID));
        })?;
        id.map(u32::from_be_bytes).ok_or_else(|| io::Error::other("no nftables generation id"))
    }
}
