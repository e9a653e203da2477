//! A blocking netlink client. Sources: netlink(7), rtnetlink(7).

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with,
};

const REQUEST: u16 = 0x1;
pub const ACK: u16 = 0x4;
pub const DUMP: u16 = 0x300;
const ERROR: u16 = 2;
const DONE: u16 = 3;
pub const NESTED: u16 = 0x8000;
const ATTRIBUTE_TYPE: u16 = 0x3fff;
const HEADER_BYTES: usize = 16;
pub const INET: u8 = 2;
pub const INET6: u8 = 10;
const RECEIVE_BYTES: usize = 32 << 10;
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Socket {
    pub fd: OwnedFd,
    sequence: u32,
    buffer: Vec<u8>,
}

impl Socket {
    /// `None` is the routing protocol.
    pub fn open(protocol: Option<Protocol>) -> io::Result<Socket> {
        let fd =
            socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
        set_socket_timeout(&fd, Timeout::Recv, Some(RECEIVE_TIMEOUT))?;
        Ok(Socket { fd, sequence: 0, buffer: vec![0; RECEIVE_BYTES] })
    }

    /// Sends a request with the flag `ACK` or `DUMP`, and passes each response to `each`.
    pub fn request(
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
            if read_datagram(&self.buffer[..length], self.sequence, &mut each)? {
                return Ok(());
            }
        }
    }
}

/// Passes each response with the sequence number `wanted` to `each`. Returns whether the request
/// is complete.
pub fn read_datagram(
    mut rest: &[u8],
    wanted: u32,
    mut each: impl FnMut(&[u8]),
) -> io::Result<bool> {
    while !rest.is_empty() {
        let malformed = || io::Error::other("malformed netlink response");
        let (kind, sequence, body) = next_message(&mut rest).ok_or_else(malformed)?;
        match (kind, bytes_at(body, 0).map_or(0, i32::from_ne_bytes)) {
            _ if sequence != wanted => {}
            (ERROR | DONE, 0..) => return Ok(true),
            (ERROR | DONE, code) => {
                return Err(io::Error::from_raw_os_error(code.saturating_neg()));
            }
            _ => each(body),
        }
    }
    Ok(false)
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

pub fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// The value of the first attribute of type `wanted`.
pub fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(bytes_at(attributes, 0)?));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes(bytes_at(attributes, 2)?) & ATTRIBUTE_TYPE == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

pub fn fixed<const N: usize>(attributes: &[u8], wanted: u16) -> Option<[u8; N]> {
    bytes_at(attribute(attributes, wanted)?, 0)
}

pub fn push_attribute(payload: &mut Vec<u8>, kind: u16, value: &[u8]) {
    payload.extend((4 + value.len() as u16).to_ne_bytes());
    payload.extend(kind.to_ne_bytes());
    payload.extend(value);
    payload.resize(payload.len().next_multiple_of(4), 0);
}

/// The type and payload of a request of the routing protocol.
pub(crate) struct Request(u16, Vec<u8>);

pub(crate) fn request(kind: u16, head: &[u8], attributes: &[(u16, Vec<u8>)]) -> Request {
    let mut payload = head.to_vec();
    for (name, value) in attributes {
        push_attribute(&mut payload, *name, value);
    }
    Request(kind, payload)
}

/// Sends the request, which may create its object, and waits for the acknowledgment.
pub(crate) fn ask(Request(kind, payload): &Request) -> io::Result<()> {
    const CREATE: u16 = 0x400;
    Socket::open(None)?.request(*kind, ACK | CREATE, payload, |_| {})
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

    #[test]
    fn the_lowest_error_code_does_not_overflow() {
        let mut message = 20_u32.to_ne_bytes().to_vec();
        message.extend(ERROR.to_ne_bytes());
        message.resize(HEADER_BYTES, 0);
        message.extend(i32::MIN.to_ne_bytes());
        assert_eq!(read_datagram(&message, 0, |_| {}).unwrap_err().raw_os_error(), Some(i32::MAX));
    }
}
