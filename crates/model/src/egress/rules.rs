//! A project's destination rules, and what they decide for one connection.

use core::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;

use super::ranges::{Restricted, private_range};
use crate::limits::EGRESS_RULES_MAX;
use crate::rejection::Rejection;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Action {
    #[default]
    Allow,
    Deny,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    Tcp,
    Udp,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EgressRule {
    pub action: Action,
    /// Without host bits.
    pub network: Ipv4Net,
    /// `None`: TCP and UDP, and without `ports` every protocol.
    pub protocol: Option<Protocol>,
    /// First and last destination port, from 1. `None`: all.
    pub ports: Option<(u16, u16)>,
}

/// The default value allows everything, and is the same as having no rules.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EgressRules {
    /// The first that matches decides. At most `EGRESS_RULES_MAX`.
    pub rules: Vec<EgressRule>,
    /// For connections that match no rule.
    pub default: Action,
}

/// How a worker's TCP connection leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// From the worker's own address.
    Direct,
    /// From the project's egress address, if it has one.
    Outside,
    Denied,
}

impl EgressRule {
    fn matches(&self, address: Ipv4Addr, protocol: Protocol, port: u16) -> bool {
        self.network.contains(&address)
            && self.protocol.is_none_or(|own| own == protocol)
            && self.ports.is_none_or(|(first, last)| (first..=last).contains(&port))
    }

    /// Whether it counts for a destination in the private network `private`. A wider `allow`, such
    /// as that of port 443 everywhere, does not open a private network.
    pub fn applies_in(&self, private: &Ipv4Net) -> bool {
        self.action == Action::Deny || private.contains(&self.network)
    }
}

impl EgressRules {
    pub fn is_empty(&self) -> bool {
        *self == EgressRules::default()
    }

    /// Rejects: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        if self.rules.len() > EGRESS_RULES_MAX {
            let why = format!("A project has at most {EGRESS_RULES_MAX} destination rules");
            return Err(Rejection::setting(why));
        }
        for EgressRule { network, ports, .. } in &self.rules {
            if *network != network.trunc() {
                let (meant, host) = (network.trunc(), network.addr());
                let why = format!("{network} has host bits set. Use {meant} or {host}/32");
                return Err(Rejection::setting(why));
            }
            if let Some((first, last)) = ports.filter(|(first, last)| *first == 0 || first > last) {
                let why = format!("{first}-{last} is not a range of ports from 1 to 65535");
                return Err(Rejection::setting(why));
            }
        }
        Ok(())
    }

    /// Whether a connection may be made. `private` are the machine's private networks, which must
    /// not overlap: there, only rules that `applies_in` count, and the default is to deny.
    pub fn allows(
        &self,
        private: &[Ipv4Net],
        address: Ipv4Addr,
        protocol: Protocol,
        port: u16,
    ) -> bool {
        let private = private.iter().find(|network| network.contains(&address));
        let mut rules =
            self.rules.iter().filter(|rule| private.is_none_or(|it| rule.applies_in(it)));
        match rules.find(|rule| rule.matches(address, protocol, port)) {
            Some(rule) => rule.action == Action::Allow,
            None => private.is_none() && self.default == Action::Allow,
        }
    }

    /// A private destination stays direct unless a rule that `applies_in` its range matches, so an
    /// application's own database needs no rule.
    pub fn route(&self, to: SocketAddrV4) -> Route {
        use Restricted::{LinkLocal, Loopback, Multicast, Unspecified};
        let (address, range) = (*to.ip(), private_range(*to.ip()));
        if let Some(Loopback | Unspecified | LinkLocal | Multicast) = Restricted::of(address.into())
        {
            return Route::Direct;
        }
        let mut rules =
            self.rules.iter().filter(|rule| range.is_none_or(|it| rule.applies_in(&it)));
        let first = rules.find(|rule| rule.matches(address, Protocol::Tcp, to.port()));
        match first.map(|rule| rule.action).or(range.is_none().then_some(self.default)) {
            Some(Action::Allow) => Route::Outside,
            Some(Action::Deny) => Route::Denied,
            None => Route::Direct,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(action: Action, network: &str, ports: Option<(u16, u16)>) -> EgressRule {
        EgressRule { action, network: network.parse().unwrap(), protocol: None, ports }
    }

    fn allows(rules: &EgressRules, address: &str, port: u16) -> bool {
        let private = ["10.8.0.0/16".parse().unwrap()];
        rules.allows(&private, address.parse().unwrap(), Protocol::Tcp, port)
    }

    #[test]
    fn the_first_matching_rule_decides() {
        let udp =
            EgressRule { protocol: Some(Protocol::Udp), ..rule(Action::Allow, "0.0.0.0/0", None) };
        let rules = vec![
            rule(Action::Deny, "192.0.2.7/32", None),
            rule(Action::Allow, "192.0.2.0/24", Some((80, 443))),
            udp,
        ];
        let rules = EgressRules { rules, default: Action::Deny };
        assert!(allows(&rules, "192.0.2.8", 80) && allows(&rules, "192.0.2.8", 443));
        assert!(!allows(&rules, "192.0.2.7", 80));
        assert!(!allows(&rules, "192.0.2.8", 444));
        assert!(!allows(&rules, "198.51.100.1", 80));
    }

    #[test]
    fn only_a_rule_inside_a_private_network_opens_it() {
        let of = |rules| EgressRules { rules, default: Action::Allow };
        assert!(allows(&of(vec![]), "10.9.0.1", 443));
        assert!(!allows(&of(vec![]), "10.8.0.1", 443));
        let wide = rule(Action::Allow, "0.0.0.0/0", Some((443, 443)));
        assert!(!allows(&of(vec![wide]), "10.8.0.1", 443));
        let inside = rule(Action::Allow, "10.8.0.0/16", None);
        assert!(allows(&of(vec![wide, inside]), "10.8.0.1", 443));
        assert!(!allows(
            &of(vec![rule(Action::Deny, "10.0.0.0/8", None), inside]),
            "10.8.0.1",
            443
        ));
    }

    #[test]
    fn a_worker_reaches_a_private_address_directly_unless_a_rule_names_it() {
        let rules = vec![
            rule(Action::Allow, "10.8.0.0/24", None),
            rule(Action::Deny, "192.168.0.0/16", None),
            rule(Action::Deny, "0.0.0.0/0", Some((25, 25))),
            rule(Action::Allow, "0.0.0.0/0", Some((443, 443))),
        ];
        let rules = EgressRules { rules, default: Action::Deny };
        for (expected, all) in [
            (Route::Direct, "127.0.0.1:25 0.0.0.0:80 169.254.0.1:25 10.0.0.5:5432 10.0.0.5:443"),
            (Route::Direct, "172.31.0.1:443 100.64.0.1:443"),
            (Route::Outside, "10.8.0.7:5432 198.51.100.1:443 11.0.0.1:443 172.32.0.1:443"),
            (Route::Denied, "192.168.1.1:443 10.0.0.5:25 198.51.100.1:80"),
        ] {
            for to in all.split(' ') {
                assert_eq!(rules.route(to.parse().unwrap()), expected, "{to}");
            }
        }
        assert_eq!(EgressRules::default().route("11.0.0.1:80".parse().unwrap()), Route::Outside);
    }

    #[test]
    fn host_bits_and_empty_port_ranges_are_rejected() {
        let check = |rule| EgressRules { rules: vec![rule], default: Action::Allow }.check();
        assert!(check(rule(Action::Deny, "10.0.0.0/8", Some((1, 65535)))).is_ok());
        assert!(check(rule(Action::Deny, "10.0.0.1/8", None)).is_err());
        assert!(check(rule(Action::Deny, "10.0.0.0/8", Some((0, 1)))).is_err());
        assert!(check(rule(Action::Deny, "10.0.0.0/8", Some((2, 1)))).is_err());
    }
}
