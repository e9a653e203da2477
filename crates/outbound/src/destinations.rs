//! Applies a project's destination rules, and the node's private networks, to a host's addresses.

use std::net::IpAddr;
use std::sync::Arc;

use bessemer_model::egress::{EgressRules, Ipv4Net, Protocol};

#[derive(Clone, Default)]
pub(crate) struct Destinations {
    /// As `OutboundRequest::rules`.
    pub rules: Option<Arc<EgressRules>>,
    pub private: Arc<[Ipv4Net]>,
}

impl Destinations {
    /// Those that may be connected to. An IPv4-mapped address becomes IPv4, since only then is the
    /// socket bound to the source address.
    pub fn filter(&self, addresses: Vec<IpAddr>, port: u16) -> Vec<IpAddr> {
        let none = EgressRules::default();
        let rules = self.rules.as_deref().unwrap_or(&none);
        let allows = |address: &IpAddr| match *address {
            IpAddr::V4(address) => rules.allows(&self.private, address, Protocol::Tcp, port),
            IpAddr::V6(_) => self.rules.is_none(),
        };
        addresses.iter().map(IpAddr::to_canonical).filter(allows).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_with_egress_settings_gets_no_ipv6_and_others_no_private_network() {
        let filtered = |rules: Option<EgressRules>| -> Vec<String> {
            let private = ["10.8.0.0/24".parse().unwrap()].into();
            let all = ["2001:db8::1", "::ffff:192.0.2.1", "10.8.0.1", "::ffff:10.8.0.1"];
            let all = all.map(|address| address.parse().unwrap()).into();
            let kept = Destinations { rules: rules.map(Arc::new), private }.filter(all, 443);
            kept.iter().map(ToString::to_string).collect()
        };
        assert_eq!(filtered(None), ["2001:db8::1", "192.0.2.1"]);
        assert_eq!(filtered(Some(EgressRules::default())), ["192.0.2.1"]);
    }
}
