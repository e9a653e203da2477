//! Which IP addresses users' requests may reach: pure functions of an address and the operator's
//! list.

use std::net::IpAddr;

pub(crate) use bessemer_model::egress::Restricted;
use ipnet::IpNet;

/// Allows public addresses, and the networks that the operator lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressPolicy {
    allowed: Vec<IpNet>,
}

impl AddressPolicy {
    /// Each network is in CIDR notation, or a single address. The error names the invalid one.
    pub fn allowing(networks: &[String]) -> Result<AddressPolicy, String> {
        let parse = |text: &String| {
            let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_| format!("{text:?} is not a network. Write it as ADDRESS/PREFIX"))
        };
        Ok(AddressPolicy { allowed: networks.iter().map(parse).collect::<Result<_, _>>()? })
    }

    /// An IPv4-mapped address counts as its IPv4 address.
    pub(crate) fn check(&self, address: IpAddr) -> Result<(), Restricted> {
        let is_listed = || self.allowed.iter().any(|net| net.contains(&address.to_canonical()));
        Restricted::of(address).filter(|_| !is_listed()).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::Restricted::*;
    use super::*;

    #[test]
    fn a_listed_network_is_allowed_and_no_other() {
        let policy = AddressPolicy::allowing(&["10.1.0.0/16", "::1"].map(String::from)).unwrap();
        for (address, expected) in [
            ("10.1.2.3", Ok(())),
            ("::ffff:10.1.2.3", Ok(())),
            ("::1", Ok(())),
            ("11.0.0.1", Ok(())),
            ("10.2.0.0", Err(Private)),
            ("64:ff9b::10.1.2.3", Err(Private)),
            ("127.0.0.1", Err(Loopback)),
        ] {
            assert_eq!(policy.check(address.parse().unwrap()), expected, "{address}");
        }
        for wrong in ["localhost", "10.0.0.0/33", ""] {
            assert!(AddressPolicy::allowing(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
