//! Deletes IPv4 conntrack entries. Source: linux/netfilter/nfnetlink_conntrack.h.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddrV4};

use bessemer_model::egress::Protocol;
use rustix::net::netlink;

use super::{
    ACK, DUMP, INET, NESTED, NETFILTER_HEADER_BYTES, Socket, attribute, fixed, push_attribute,
};

const GET: u16 = (1 << 8) | 1;
const DELETE: u16 = (1 << 8) | 2;
const HEADER: [u8; NETFILTER_HEADER_BYTES] = [INET, 0, 0, 0];
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const ZONE: u16 = 18;

/// One tracked connection. Ports are 0 for protocols that have none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flow {
    pub from: SocketAddrV4,
    pub to: SocketAddrV4,
    /// `None` for other protocols.
    pub protocol: Option<Protocol>,
    /// The source after translation.
    pub translated: Ipv4Addr,
}

pub(crate) fn delete(is_stale: impl Fn(&Flow) -> bool) -> io::Result<()> {
    let mut socket = Socket::open(Some(netlink::NETFILTER))?;
    let mut requests = Vec::new();
    socket.request(GET, DUMP, &HEADER, |body| {
        let entry = body.get(NETFILTER_HEADER_BYTES..).unwrap_or_default();
        // A request without a tuple would delete every entry.
        if let Some(tuple) = attribute(entry, ORIGINAL)
            && flow(entry).is_some_and(|flow| is_stale(&flow))
        {
            let mut request = HEADER.to_vec();
            push_attribute(&mut request, ORIGINAL | NESTED, tuple);
            if let Some(zone) = attribute(entry, ZONE) {
                push_attribute(&mut request, ZONE, zone);
            }
            requests.push(request);
        }
    })?;
    for request in requests {
        match socket.request(DELETE, ACK, &request, |_| {}) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            done => done?,
        }
    }
    Ok(())
}

pub(crate) fn flow(entry: &[u8]) -> Option<Flow> {
    let (from, to, protocol) = tuple(attribute(entry, ORIGINAL)?)?;
    let (_, translated, _) = tuple(attribute(entry, REPLY)?)?;
    Some(Flow { from, to, protocol, translated: *translated.ip() })
}

fn tuple(tuple: &[u8]) -> Option<(SocketAddrV4, SocketAddrV4, Option<Protocol>)> {
    let (addresses, transport) = (attribute(tuple, 1)?, attribute(tuple, 2)?);
    let end = |address, port| {
        let port = fixed(transport, port).map_or(0, u16::from_be_bytes);
        Some(SocketAddrV4::new(fixed::<4>(addresses, address)?.into(), port))
    };
    let protocol = match fixed(transport, 1)? {
        [6] => Some(Protocol::Tcp),
        [17] => Some(Protocol::Udp),
        _ => None,
    };
    Some((end(1, 2)?, end(2, 3)?, protocol))
}
