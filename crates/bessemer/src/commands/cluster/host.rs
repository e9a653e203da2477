//! A node's host name or IP address, and the address that the node listens on for it.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Limits of RFC 1035.
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Two spellings of one name or address are equal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Host {
    Address(IpAddr),
    /// Lower case, without a final dot.
    Name(String),
}

impl Host {
    /// `host:port`, with brackets around an IPv6 address.
    pub fn with_port(&self, port: u16) -> String {
        match self {
            Host::Address(address) => SocketAddr::new(*address, port).to_string(),
            Host::Name(name) => format!("{name}:{port}"),
        }
    }

    /// Its address, if it is on the loopback interface.
    pub fn loopback(&self) -> Option<IpAddr> {
        match self {
            Host::Address(address) => Some(*address).filter(IpAddr::is_loopback),
            Host::Name(name) => (name == "localhost").then_some(Ipv4Addr::LOCALHOST.into()),
        }
    }

    /// Whether two nodes on these hosts would compete for their ports.
    pub fn is_same(&self, other: &Host) -> bool {
        self == other || self.loopback().is_some_and(|own| Some(own) == other.loopback())
    }

    /// A loopback or private address itself, and all interfaces otherwise: the public address of a
    /// cloud machine is usually translated, and so cannot be bound.
    pub fn listen_address(&self) -> IpAddr {
        self.loopback().unwrap_or(match self {
            Host::Address(IpAddr::V4(address)) if address.is_private() => (*address).into(),
            Host::Address(IpAddr::V6(address)) if address.is_unique_local() => (*address).into(),
            Host::Address(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Host::Address(IpAddr::V4(_)) | Host::Name(_) => Ipv4Addr::UNSPECIFIED.into(),
        })
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Host, String> {
        let text = text.trim();
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        if let Ok(address) = bare.parse::<IpAddr>() {
            let address = address.to_canonical();
            let needs_zone = matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
            let is_broadcast = address == Ipv4Addr::BROADCAST;
            if address.is_unspecified() || address.is_multicast() || is_broadcast || needs_zone {
                return Err("other machines cannot connect to this address. Give the address or \
                            name at which they reach the node"
                    .to_owned());
            }
            return Ok(Host::Address(address));
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..=LABEL_BYTES_MAX).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
                && label.trim_matches('-') == label
        };
        let last = name.rsplit('.').next().unwrap_or_default();
        let has_port = last.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u32>().is_ok());
        let problem = if name.contains("://") {
            "it is a URL. Give only the host name or IP address"
        } else if has_port {
            "it has a port. Give only the host; `cluster init` sets all ports, as with --http-port"
        } else if name.len() > NAME_BYTES_MAX || !name.split('.').all(is_label) {
            "it is neither a host name nor an IP address. Use letters, digits, hyphens and dots"
        } else if last.bytes().all(|byte| byte.is_ascii_digit()) {
            "it is not a valid IP address"
        } else {
            return Ok(Host::Name(name));
        };
        Err(problem.to_owned())
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Address(address) => address.fmt(f),
            Host::Name(name) => name.fmt(f),
        }
    }
}

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Host, String> {
        text.parse()
    }
}

impl From<Host> for String {
    fn from(host: Host) -> String {
        host.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_listens_only_on_an_address_that_is_local() {
        for (text, advertised, listen) in [
            ("127.0.0.2", "127.0.0.2:1", "127.0.0.2"),
            ("LocalHost", "localhost:1", "127.0.0.1"),
            ("::ffff:10.0.0.1", "10.0.0.1:1", "10.0.0.1"),
            ("203.0.113.7", "203.0.113.7:1", "0.0.0.0"),
            ("[fd00:0::1]", "[fd00::1]:1", "fd00::1"),
            ("2001:db8::1", "[2001:db8::1]:1", "::"),
            ("Node_1.Example.com.\r", "node_1.example.com:1", "0.0.0.0"),
        ] {
            let host: Host = text.parse().unwrap();
            assert_eq!(host.with_port(1), advertised);
            assert_eq!(host.listen_address().to_string(), listen);
        }
    }
}
