//! The process that holds a project's network on a machine, for as long as there is its container.
//!
//! Invariant: nobody in that network reaches the addresses at which clouds tell what a machine may do: whoever can
//!   ask them can act as the machine. Tasks have not the right to open these ways again.

use std::ffi::CStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::thread;

use rustix::net::AddressFamily;

use crate::metadata::{DNS_PORT, NETWORKS};
use crate::netlink::{Request, ask, request};

/// What the process that holds a network calls itself (`/proc/PID/comm`) once those are closed.
pub const NETWORK_HELD: &CStr = c"network-held";

/// Words of the kernel, the same for routes and for rules.
const MAIN_TABLE: u8 = 254;
const UNREACHABLE: u8 = 7;
const DESTINATION: u16 = 1;

/// Never returns, unless a way cannot be closed.
pub(crate) fn run() -> io::Result<()> {
    for (address, bits) in NETWORKS {
        match close(address, bits) {
            // Without IPv6 there is no way either.
            Err(_) if address.is_ipv6() && !has_ipv6() => {}
            done => done?,
        }
    }
    rustix::thread::set_name(NETWORK_HELD)?;
    loop {
        thread::park();
    }
}

fn has_ipv6() -> bool {
    std::fs::read_to_string("/proc/net/if_inet6").is_ok_and(|text| !text.is_empty())
}

/// Makes the kernel answer that there is no way there, but for questions about names.
fn close(address: IpAddr, bits: u8) -> io::Result<()> {
    let named = ask(&rule(address, bits, Some(DNS_PORT)));
    let closed = named.and_then(|()| ask(&rule(address, bits, None)));
    if closed.is_err() || is_reached(address) {
        // An old kernel has no such rules, or does not read them to the end.
        return ask(&route(address, bits));
    }
    Ok(())
}

/// Whether there is a way to what clouds tell there.
fn is_reached(address: IpAddr) -> bool {
    let own: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    UdpSocket::bind((own, 0)).and_then(|socket| socket.connect((address, 80))).is_ok()
}

/// A route whose kind is `unreachable`. Source: rtnetlink(7).
fn route(address: IpAddr, bits: u8) -> Request {
    const NEW_ROUTE: u16 = 24;
    const STATIC: u8 = 4;
    let (family, octets) = parts(address);
    let head = [family, bits, 0, 0, MAIN_TABLE, STATIC, 0, UNREACHABLE, 0, 0, 0, 0];
    request(NEW_ROUTE, &head, &[(DESTINATION, octets)])
}

/// A rule that is read before all routes: what goes to `port` there goes as ever, all else is `unreachable`. Source:
/// linux/fib_rules.h.
fn rule(address: IpAddr, bits: u8, port: Option<u16>) -> Request {
    const NEW_RULE: u16 = 32;
    const TO_TABLE: u8 = 1;
    const PRIORITY: u16 = 6;
    const PORTS: u16 = 24;
    let (family, octets) = parts(address);
    let (table, action, priority) = match port {
        Some(_) => (MAIN_TABLE, TO_TABLE, 100_u32),
        None => (0, UNREACHABLE, 101),
    };
    let head = [family, bits, 0, 0, table, 0, 0, action, 0, 0, 0, 0];
    let mut attributes = vec![(DESTINATION, octets), (PRIORITY, priority.to_ne_bytes().to_vec())];
    attributes.extend(port.map(|port| (PORTS, [port.to_ne_bytes(); 2].concat())));
    request(NEW_RULE, &head, &attributes)
}

/// Family and bytes of an address.
fn parts(address: IpAddr) -> (u8, Vec<u8>) {
    let (family, octets) = match address {
        IpAddr::V4(address) => (AddressFamily::INET, address.octets().to_vec()),
        IpAddr::V6(address) => (AddressFamily::INET6, address.octets().to_vec()),
    };
    (family.as_raw() as u8, octets)
}
