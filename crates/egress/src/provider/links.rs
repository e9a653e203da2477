//! The network interfaces of this network namespace and their IPv4 addresses, as `ip` lists them.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::program::IP;

pub(super) struct Link {
    pub name: String,
    /// In lower case. Tunnels have none.
    pub mac: Option<String>,
    /// It is up and has a carrier.
    pub is_up: bool,
    pub uses_arp: bool,
    pub addresses: Vec<Address>,
}

pub(super) struct Address {
    pub ip: Ipv4Addr,
    pub prefix_len: u32,
    pub has_host_scope: bool,
    /// It has a finite lifetime.
    pub expires: bool,
}

impl Link {
    pub fn address(&self, ip: Ipv4Addr) -> Option<&Address> {
        self.addresses.iter().find(|address| address.ip == ip)
    }

    fn from_json(json: &Value) -> Option<Link> {
        let items = |key: &str| json[key].as_array().into_iter().flatten();
        let has_flag = |flag: &str| items("flags").any(|each| each == flag);
        Some(Link {
            name: json["ifname"].as_str()?.to_owned(),
            mac: json["address"].as_str().map(str::to_ascii_lowercase),
            is_up: has_flag("UP") && has_flag("LOWER_UP"),
            uses_arp: !has_flag("NOARP") && !has_flag("LOOPBACK"),
            addresses: items("addr_info").filter_map(Address::from_json).collect(),
        })
    }
}

impl Address {
    pub fn subnet_contains(&self, ip: Ipv4Addr) -> bool {
        (self.ip.to_bits() ^ ip.to_bits()).leading_zeros() >= self.prefix_len
    }

    /// `None` for IPv6.
    fn from_json(json: &Value) -> Option<Address> {
        Some(Address {
            ip: json["local"].as_str()?.parse().ok()?,
            prefix_len: json["prefixlen"].as_u64()?.try_into().ok()?,
            has_host_scope: json["scope"] == "host",
            expires: json["dynamic"] == true,
        })
    }
}

pub(super) async fn list() -> Result<Vec<Link>, String> {
    // With `-4`, ip omits MAC addresses.
    let output = IP.run(&["-json", "address", "show"]).await?;
    let links: Vec<Value> = serde_json::from_slice(&output).map_err(|error| {
        format!("`ip -json address show` printed no valid JSON ({error}). Install iproute2")
    })?;
    Ok(links.iter().filter_map(Link::from_json).collect())
}

/// The interface that has `ip`.
pub(super) fn owner(links: &[Link], ip: Ipv4Addr) -> Result<&Link, String> {
    links.iter().find(|link| link.address(ip).is_some()).ok_or_else(|| {
        format!(
            "The address {ip} is not on any interface of this machine. Add it, or correct \
             egress_addresses"
        )
    })
}

/// All IPv4 addresses of this network namespace, including loopback. Needs the program `ip`.
pub async fn host_addresses() -> Result<Vec<Ipv4Addr>, String> {
    let links = list().await?;
    Ok(links.iter().flat_map(|link| &link.addresses).map(|address| address.ip).collect())
}
