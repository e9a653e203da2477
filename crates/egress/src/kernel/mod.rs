//! Netlink requests: what needs no `nft` program, or is too frequent to start one.
//!
//! All calls block, so all but `Generation::get` belong in `blocking`. Source: netlink(7).

pub(crate) mod conntrack;
pub(crate) mod routing;

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send,
    socket_with,
};

const REQUEST: u16 = 0x1;
const ACK: u16 = 0x4;
const DUMP: u16 = 0x300;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NESTED: u16 = 0x8000;
const ATTRIBUTE_TYPE: u16 = 0x3fff;
const HEADER_BYTES: usize = 16;
/// Of `struct nfgenmsg`, which starts every netfilter message.
const NETFILTER_HEADER_BYTES: usize = 4;
const INET: u8 = 2;
const INET6: u8 = 10;
const RECEIVE_BYTES: usize = 32 << 10;
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

struct Socket {
    fd: OwnedFd,
    sequence: u32,
    buffer: Vec<u8>,
}

impl Socket {
    /// `None` is the routing protocol.
    fn open(protocol: Option<Protocol>) -> io::Result<Socket> {
        let fd =
            socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
        set_socket_timeout(&fd, Timeout::Recv, Some(RECEIVE_TIMEOUT))?;
        Ok(Socket { fd, sequence: 0, buffer: vec![0; RECEIVE_BYTES] })
    }

    /// Sends a request with the flag `ACK` or `DUMP`, and passes each response to `each`.
    fn request(
        &mut self,
        kind: u16,
        flags: u16,
        payload: &[u8],
        mut each: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut message = ((HEADER_BYTES + payload.len()) as u32).to_ne_bytes().to_vec();
        message.extend(kind.to_ne_bytes());
        message.extend((flags | REQUEST).to_ne_bytes());
        message.extend(self.sequence.to_ne_bytes());
        message.extend([0; 4]);
        message.extend(payload);
        retry_on_intr(|| send(&self.fd, &message, SendFlags::empty()))?;
        loop {
            let (length, _) =
                retry_on_intr(|| recv(&self.fd, &mut self.buffer[..], RecvFlags::empty()))?;
            let mut rest = &self.buffer[..length];
            while !rest.is_empty() {
                let malformed = || io::Error::other("malformed netlink response");
                let (kind, sequence, body) = next_message(&mut rest).ok_or_else(malformed)?;
                match (kind, bytes_at(body, 0).map_or(0, i32::from_ne_bytes)) {
                    _ if sequence != self.sequence => {}
                    (ERROR | DONE, 0..) => return Ok(()),
                    (ERROR | DONE, code) => return Err(io::Error::from_raw_os_error(-code)),
                    _ => each(body),
                }
            }
        }
    }
}

/// Type, sequence number and payload.
fn next_message<'a>(rest: &mut &'a [u8]) -> Option<(u16, u32, &'a [u8])> {
    let length = u32::from_ne_bytes(bytes_at(rest, 0)?) as usize;
    let kind = u16::from_ne_bytes(bytes_at(rest, 4)?);
    let sequence = u32::from_ne_bytes(bytes_at(rest, 8)?);
    let body = rest.get(HEADER_BYTES..length)?;
    *rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((kind, sequence, body))
}

fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// The value of the first attribute of type `wanted`.
fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(bytes_at(attributes, 0)?));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes(bytes_at(attributes, 2)?) & ATTRIBUTE_TYPE == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn fixed<const N: usize>(attributes: &[u8], wanted: u16) -> Option<[u8; N]> {
    bytes_at(attribute(attributes, wanted)?, 0)
}

fn push_attribute(payload: &mut Vec<u8>, kind: u16, value: &[u8]) {
    payload.extend((4 + value.len() as u16).to_ne_bytes());
    payload.extend(kind.to_ne_bytes());
    payload.extend(value);
    payload.resize(payload.len().next_multiple_of(4), 0);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_found_past_padding_and_truncation_is_no_match() {
        let mut payload = Vec::new();
        push_attribute(&mut payload, 1, b"abcde");
        push_attribute(&mut payload, 2 | NESTED, &[7; 4]);
        assert_eq!(attribute(&payload, 1), Some(&b"abcde"[..]));
        assert_eq!(fixed(&payload, 2), Some([7; 4]));
        assert_eq!(attribute(&payload, 3), None);
        assert_eq!(attribute(&payload[..payload.len() - 1], 2), None);
        assert_eq!(attribute(&[0; 8], 3), None);
    }
}
