//! The kinds of IP addresses, by IANA's special-purpose address registries.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::fmt;

use ipnet::Ipv4Net;

/// Why an address is not on the public internet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Restricted {
    Loopback,
    /// Linux connects these to the machine itself.
    Unspecified,
    /// Includes the metadata service of most clouds.
    LinkLocal,
    /// RFC 1918, and IPv6 unique-local and site-local addresses.
    Private,
    /// Carrier-grade NAT.
    Shared,
    Multicast,
    Reserved,
}

impl fmt::Display for Restricted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Restricted::Loopback => "a loopback",
            Restricted::Unspecified => "an unspecified",
            Restricted::LinkLocal => "a link-local",
            Restricted::Private => "a private",
            Restricted::Shared => "a shared (CGNAT)",
            Restricted::Multicast => "a multicast",
            Restricted::Reserved => "a reserved",
        })
    }
}

impl Restricted {
    /// `None` for a public address.
    pub fn of(address: IpAddr) -> Option<Restricted> {
        match address.to_canonical() {
            IpAddr::V4(address) => classify_v4(address),
            IpAddr::V6(address) => classify_v6(address),
        }
    }
}

/// The private or shared range that has the address.
pub(super) fn private_range(address: Ipv4Addr) -> Option<Ipv4Net> {
    let prefix = match (classify_v4(address)?, address.octets()) {
        (Restricted::Shared, _) => 10,
        (Restricted::Private, [10, ..]) => 8,
        (Restricted::Private, [172, ..]) => 12,
        (Restricted::Private, _) => 16,
        _ => return None,
    };
    Some(Ipv4Net::new_assert(address, prefix).trunc())
}

fn classify_v4(address: Ipv4Addr) -> Option<Restricted> {
    Some(match address.octets() {
        [0, ..] => Restricted::Unspecified,
        [127, ..] => Restricted::Loopback,
        // Azure's host agent is in a public range, but each machine reaches its own.
        [169, 254, ..] | [168, 63, 129, 16] => Restricted::LinkLocal,
        [10, ..] | [172, 16..=31, ..] | [192, 168, ..] => Restricted::Private,
        [100, 64..=127, ..] => Restricted::Shared,
        [224..=239, ..] => Restricted::Multicast,
        [192, 0, 0 | 2, _]
        | [192, 88, 99, _]
        | [198, 18 | 19, ..]
        | [198, 51, 100, _]
        | [203, 0, 113, _]
        | [240..=255, ..] => Restricted::Reserved,
        _ => return None,
    })
}

fn classify_v6(address: Ipv6Addr) -> Option<Restricted> {
    Some(match address.segments() {
        [0, 0, 0, 0, 0, 0, 0, 0] => Restricted::Unspecified,
        [0, 0, 0, 0, 0, 0, 0, 1] => Restricted::Loopback,
        // NAT64 and 6to4 lead to the IPv4 address that they embed.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
            return classify_v4(Ipv4Addr::from((u32::from(high) << 16) | u32::from(low)));
        }
        [0xfe80..=0xfebf, ..] => Restricted::LinkLocal,
        [0xfc00..=0xfdff | 0xfec0..=0xfeff, ..] | [0x64, 0xff9b, 1, ..] => Restricted::Private,
        [0xff00..=0xffff, ..] => Restricted::Multicast,
        // Protocol assignments such as Teredo, and documentation.
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => Restricted::Reserved,
        [0x2000..=0x3fff, ..] => return None,
        _ => Restricted::Reserved,
    })
}

#[cfg(test)]
mod tests {
    use super::Restricted::*;
    use super::*;

    #[test]
    fn addresses_are_classified_by_range() {
        for (expected, addresses) in [
            (Some(Loopback), "127.0.0.1 127.255.255.255 ::1 ::ffff:127.0.0.1 64:ff9b::127.0.0.1"),
            (Some(Unspecified), "0.0.0.0 0.255.255.255 :: ::ffff:0.0.0.0"),
            (Some(LinkLocal), "169.254.0.0 169.254.169.254 168.63.129.16 fe80::1 febf::1"),
            (Some(LinkLocal), "::ffff:169.254.169.254 64:ff9b::a9fe:a9fe 2002:a9fe:a9fe::"),
            (Some(Private), "10.0.0.0 10.255.255.255 172.16.0.0 172.31.255.255 192.168.0.1"),
            (Some(Private), "fc00:: fd00:ec2::254 fec0::1 64:ff9b:1::1 2002:c0a8:1::1"),
            (Some(Shared), "100.64.0.0 100.100.100.200 100.127.255.255"),
            (Some(Multicast), "224.0.0.1 239.255.255.255 ff02::1"),
            (Some(Reserved), "192.0.0.192 192.0.2.1 192.88.99.1 198.18.0.0 198.19.255.255"),
            (Some(Reserved), "198.51.100.1 203.0.113.1 240.0.0.0 255.255.255.255"),
            (Some(Reserved), "::127.0.0.1 ::ffff:0:10.0.0.1 100::1 2001::1 2001:db8::1 3fff::1"),
            (None, "1.0.0.0 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 126.255.255.255"),
            (None, "128.0.0.0 169.253.255.255 169.255.0.0 172.15.255.255 172.32.0.0 192.0.1.0"),
            (None, "192.167.255.255 192.169.0.0 198.17.255.255 198.20.0.0 223.255.255.255"),
            (None, "2001:200:: 2a00::1 ::ffff:11.0.0.1 64:ff9b::11.0.0.1 2002:b00:1::"),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(Restricted::of(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}
