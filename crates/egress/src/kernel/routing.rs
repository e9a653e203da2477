//! Reads the host's routes, and keeps the routing rules that stop a bridge's traffic when the
//! nftables table is missing. Sources: rtnetlink(7), linux/fib_rules.h.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use rustix::io::Errno;
use rustix::net::netdevice::{index_to_name, name_to_index};

use super::{ACK, DUMP, INET, INET6, Socket, attribute, bytes_at, fixed, push_attribute};
use crate::settings::overlap;

/// The bit of the packet mark that the table sets. Calico, Cilium, Kubernetes and Tailscale use
/// other bits.
pub(crate) const MARK: u32 = 0x10;

const GET_ADDRESS: u16 = 22;
const GET_ROUTE: u16 = 26;
const NEW_RULE: u16 = 32;
const DELETE_RULE: u16 = 33;
const CREATE_EXCLUSIVE: u16 = 0x600;
/// The attribute that has an interface's own address.
const LOCAL: u16 = 2;
const MAIN_TABLE: u8 = 254;
const UNICAST: u8 = 1;
const PROHIBIT: u8 = 8;
const SYSCTL: &str = "/proc/sys/net/ipv4/conf";

/// Which packets from a bridge a routing rule prohibits. The value is the rule's priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Block {
    /// For a table that is outdated and cannot be replaced.
    All = 10,
    /// Those that the table has not seen.
    Unmarked = 11,
}

/// Adds or removes the rule for IPv4 and IPv6. Returns whether that changed anything.
pub(crate) fn set_rule(bridge: &str, block: Block, is_wanted: bool) -> io::Result<bool> {
    const INPUT_INTERFACE: u16 = 3;
    const PRIORITY: u16 = 6;
    const MARK_MASK: u16 = 16;
    let (mut socket, mut has_changed) = (Socket::open(None)?, false);
    for family in [INET, INET6] {
        let mut rule = vec![family, 0, 0, 0, 0, 0, 0, PROHIBIT, 0, 0, 0, 0];
        push_attribute(&mut rule, INPUT_INTERFACE, format!("{bridge}\0").as_bytes());
        push_attribute(&mut rule, PRIORITY, &(block as u32).to_ne_bytes());
        if block == Block::Unmarked {
            push_attribute(&mut rule, MARK_MASK, &MARK.to_ne_bytes());
        }
        let (kind, flags) = if is_wanted { (NEW_RULE, CREATE_EXCLUSIVE) } else { (DELETE_RULE, 0) };
        match socket.request(kind, flags | ACK, &rule, |_| {}) {
            Ok(()) => has_changed = true,
            Err(error)
                if [ErrorKind::AlreadyExists, ErrorKind::NotFound].contains(&error.kind()) => {}
            Err(error) if family == INET6 && lacks_family(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(has_changed)
}

fn lacks_family(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::OPNOTSUPP))
}

/// Makes the reverse path filter see packet marks. It checks a reply by routing it backwards, from
/// the bridge, so without the mark it would hit `Block::Unmarked`.
pub(crate) fn use_marks_in_reverse_path() -> io::Result<()> {
    let is_on = |path| fs::read(path).is_ok_and(|value| !value.starts_with(b"0"));
    let path = format!("{SYSCTL}/all/src_valid_mark");
    if is_on(path.clone().into()) {
        return Ok(());
    }
    let Err(error) = fs::write(path, "1") else { return Ok(()) };
    if fs::read_dir(SYSCTL)?.flatten().any(|entry| is_on(entry.path().join("rp_filter"))) {
        let remedy = "set the sysctl net.ipv4.conf.all.src_valid_mark to 1";
        return Err(io::Error::other(format!("{error}; {remedy}")));
    }
    Ok(())
}

pub(crate) fn is_forwarding_off(interface: &str) -> bool {
    fs::read(format!("{SYSCTL}/{interface}/forwarding")).is_ok_and(|value| value.starts_with(b"0"))
}

pub(crate) fn interface_exists(name: &str) -> bool {
    Socket::open(None).is_ok_and(|socket| name_to_index(&socket.fd, name).is_ok())
}

/// A unicast route of the main table, or one next hop of it.
pub(crate) struct Route {
    destination: Ipv4Net,
    interface: u32,
    gateway: Option<Ipv4Addr>,
    /// Its `src`, which the host's own connections use.
    source: Option<Ipv4Addr>,
    metric: u32,
}

fn routes(socket: &mut Socket) -> io::Result<Vec<Route>> {
    let mut routes = Vec::new();
    let header = [INET, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    socket.request(GET_ROUTE, DUMP, &header, |body| routes.extend(route(body)))?;
    Ok(routes)
}

pub(crate) fn route(body: &[u8]) -> Option<Route> {
    const DESTINATION: u16 = 1;
    const INTERFACE: u16 = 4;
    const GATEWAY: u16 = 5;
    const METRIC: u16 = 6;
    const SOURCE: u16 = 7;
    const NEXT_HOPS: u16 = 9;
    let ([INET, prefix, _, _, MAIN_TABLE, _, _, UNICAST, ..], all) =
        body.split_first_chunk::<12>()?
    else {
        return None;
    };
    let (interface, gateway) = match attribute(all, NEXT_HOPS) {
        Some(hop) => (bytes_at(hop, 4), fixed::<4>(hop.get(8..)?, GATEWAY)),
        None => (fixed(all, INTERFACE), fixed(all, GATEWAY)),
    };
    let destination = fixed::<4>(all, DESTINATION).unwrap_or_default();
    Some(Route {
        destination: Ipv4Net::new(destination.into(), *prefix).ok()?,
        interface: interface.map_or(0, u32::from_ne_bytes),
        gateway: gateway.map(Ipv4Addr::from),
        source: fixed::<4>(all, SOURCE).map(Ipv4Addr::from),
        metric: fixed(all, METRIC).map_or(0, u32::from_ne_bytes),
    })
}

/// A route that overlaps `subnet` and does not lead to `bridge`, as `NETWORK dev NAME`. Default
/// routes do not count, nor the two halves with which VPN clients replace one.
pub(crate) fn overlapping_route(subnet: Ipv4Net, bridge: &str) -> io::Result<Option<String>> {
    let mut socket = Socket::open(None)?;
    let routes = routes(&mut socket)?.into_iter();
    let mut overlapping = routes
        .filter(|route| route.destination.prefix_len() > 1 && overlap(&route.destination, &subnet));
    Ok(overlapping.find_map(|route| {
        let name = index_to_name(&socket.fd, route.interface).ok()?;
        (name != bridge).then(|| format!("{} dev {name}", route.destination))
    }))
}

/// The addresses that masquerading and the host's own connections pick for traffic through a
/// gateway or a default route.
pub(crate) fn masquerade_sources() -> io::Result<Vec<Ipv4Addr>> {
    let mut socket = Socket::open(None)?;
    let mut primaries = Vec::new();
    let header = [INET, 0, 0, 0, 0, 0, 0, 0];
    socket.request(GET_ADDRESS, DUMP, &header, |body| primaries.extend(primary_address(body)))?;
    Ok(sources(&routes(&mut socket)?, &primaries))
}

/// The IPv4 addresses of all interfaces.
pub(crate) fn local_addresses() -> io::Result<Vec<Ipv4Addr>> {
    let (mut found, header) = (Vec::new(), [INET, 0, 0, 0, 0, 0, 0, 0]);
    Socket::open(None)?.request(GET_ADDRESS, DUMP, &header, |body| {
        found.extend(body.get(8..).and_then(|all| fixed::<4>(all, LOCAL)).map(Ipv4Addr::from));
    })?;
    Ok(found)
}

/// The interface and the address, unless that is secondary or not global.
pub(crate) fn primary_address(body: &[u8]) -> Option<(u32, Ipv4Net)> {
    const SECONDARY: u8 = 1;
    let ([INET, prefix, flags, 0, ..], all) = body.split_first_chunk::<8>()? else { return None };
    let address = Ipv4Net::new(fixed::<4>(all, LOCAL)?.into(), *prefix).ok()?;
    (flags & SECONDARY == 0).then_some((u32::from_ne_bytes(bytes_at(body, 4)?), address))
}

/// As the kernel's `inet_select_addr`: the interface's first primary address in the gateway's
/// subnet, or else its first.
pub(crate) fn sources(routes: &[Route], primaries: &[(u32, Ipv4Net)]) -> Vec<Ipv4Addr> {
    let mut best: BTreeMap<Ipv4Net, &Route> = BTreeMap::new();
    for route in routes.iter().filter(|it| it.gateway.is_some() || it.destination.prefix_len() == 0)
    {
        let known = best.entry(route.destination).or_insert(route);
        if route.metric < known.metric {
            *known = route;
        }
    }
    let source = |route: &Route| {
        let own = primaries.iter().filter(|(interface, _)| *interface == route.interface);
        let mut own = own.map(|(_, address)| address);
        let near =
            own.clone().find(|it| route.gateway.is_some_and(|gateway| it.contains(&gateway)));
        near.or_else(|| own.next()).map(Ipv4Net::addr)
    };
    best.into_values().flat_map(|route| [source(route), route.source]).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masquerading_picks_the_primary_address_toward_the_best_gateway() {
        let default = |interface, gateway: &str, metric| Route {
            destination: Ipv4Net::default(),
            interface,
            gateway: gateway.parse().ok(),
            source: None,
            metric,
        };
        let primaries = [(2, "203.0.113.7/32"), (2, "10.0.1.5/24"), (3, "10.0.2.5/24")]
            .map(|(interface, address)| (interface, address.parse().unwrap()));
        let routes = [default(3, "10.0.2.1", 200), default(2, "10.0.1.1", 100)];
        assert_eq!(sources(&routes, &primaries), [Ipv4Addr::new(10, 0, 1, 5)]);
        assert_eq!(sources(&[default(2, "", 0)], &primaries), [Ipv4Addr::new(203, 0, 113, 7)]);
    }
}
