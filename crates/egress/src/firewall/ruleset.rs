//! What one group's table must contain, and which tracked connections contradict that.
//!
//! Not here: its text (`render.rs`).

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use bessemer_model::egress::EgressRules;
use ipnet::Ipv4Net;

use crate::group::Subnets;
use crate::kernel::conntrack::Flow;
use crate::slices::{Owners, slice_of};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Ruleset {
    /// Passes `is_interface_name`.
    pub bridge: String,
    pub subnets: Subnets,
    /// `egress_subnet`, which includes the subnets of the other groups.
    pub all_tasks: Ipv4Net,
    pub private_networks: Vec<Ipv4Net>,
    /// The machine's local egress addresses, which masquerading must not use.
    pub reserved: Vec<Ipv4Addr>,
    pub services: Services,
    pub owners: Owners,
    /// Of each project in `owners`.
    pub policies: BTreeMap<u64, Policy>,
    pub probes: Vec<Probe>,
}

/// What every task may reach.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Services {
    /// The client API. The unspecified address stands for all addresses of the host.
    pub api: Vec<SocketAddrV4>,
    /// The host's name servers. They are exempt only if they run on the host.
    pub resolvers: Vec<Ipv4Addr>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    pub source: Source,
    pub rules: EgressRules,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// The project has no addresses, and is masqueraded.
    Host,
    /// A NAT gateway has its addresses; it is masqueraded.
    External,
    /// The local address of its first ready address.
    Local(Ipv4Addr),
    /// None of its addresses is ready.
    Blocked,
}

/// One TCP connection of a verification. The agent has bound `from`, so no task can use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Probe {
    pub from: SocketAddrV4,
    pub to: SocketAddrV4,
    /// `Local` or `External`.
    pub source: Source,
}

/// Whether `name` is safe in an nft script.
pub(crate) fn is_interface_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=15).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Ruleset {
    /// Whether the conntrack entry of `flow` must be deleted. `previous` are the owners at the last
    /// deletion. Connections that are still right survive a repair or a restart.
    pub fn is_stale(&self, flow: &Flow, previous: &Owners) -> bool {
        let (from, to) = (flow.from.ip(), flow.to.ip());
        if !self.subnets.ipv4.contains(from)
            || *from == self.subnets.gateway()
            || self.probes.iter().any(|probe| probe.from == flow.from)
        {
            return false;
        }
        let slice = slice_of(*from);
        let owner = self.owners.get(&slice).filter(|owner| previous.get(&slice) == Some(owner));
        let Some(Policy { source, rules }) = owner.and_then(|owner| self.policies.get(owner))
        else {
            return true;
        };
        let has_source = match source {
            // Its packets are dropped, and it may get the same address back.
            Source::Blocked => true,
            Source::Local(local) if flow.translated == *local => true,
            Source::Local(_) if !self.private_networks.iter().any(|it| it.contains(to)) => false,
            _ => flow.translated != *from && !self.reserved.contains(&flow.translated),
        };
        let is_allowed = self.services.api.contains(&flow.to)
            || flow.protocol.is_some_and(|protocol| {
                rules.allows(&self.private_networks, *to, protocol, flow.to.port())
            });
        !(has_source && is_allowed)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use bessemer_model::egress::{Action, Protocol};

    use super::*;

    pub const LOCAL: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 50);

    /// Project 1 has the slice 10.200.0.8/29.
    pub fn ruleset(source: Source, rules: EgressRules) -> Ruleset {
        Ruleset {
            bridge: "br-a".to_owned(),
            subnets: Subnets { ipv4: "10.200.0.0/24".parse().unwrap(), ipv6: None },
            all_tasks: "10.200.0.0/16".parse().unwrap(),
            private_networks: vec!["10.8.0.0/16".parse().unwrap()],
            reserved: vec![LOCAL],
            services: Services::default(),
            owners: Owners::from([("10.200.0.8/29".parse().unwrap(), 1)]),
            policies: BTreeMap::from([(1, Policy { source, rules })]),
            probes: Vec::new(),
        }
    }

    fn flow(from: &str, translated: &str) -> Flow {
        Flow {
            from: SocketAddrV4::new(from.parse().unwrap(), 40_000),
            to: "192.0.2.7:443".parse().unwrap(),
            protocol: Some(Protocol::Tcp),
            translated: translated.parse().unwrap(),
        }
    }

    #[test]
    fn only_connections_with_another_source_are_stale() {
        for (source, expected) in [
            (Source::Local(LOCAL), [false, true, true]),
            (Source::Host, [true, false, true]),
            (Source::Blocked, [false, false, false]),
        ] {
            let ruleset = ruleset(source, EgressRules::default());
            let is_stale = |seen| ruleset.is_stale(&flow("10.200.0.8", seen), &ruleset.owners);
            assert_eq!(["10.0.1.50", "10.0.1.5", "10.200.0.8"].map(is_stale), expected);
        }
    }

    #[test]
    fn connections_of_a_former_owner_and_denied_ones_are_stale() {
        let own = flow("10.200.0.8", "10.0.1.50");
        let open = ruleset(Source::Local(LOCAL), EgressRules::default());
        assert!(open.is_stale(&own, &Owners::from([(slice_of(*own.from.ip()), 2)])));
        assert!(open.is_stale(&flow("10.200.0.16", "10.0.1.50"), &open.owners));
        assert!(!open.is_stale(&flow("10.200.1.8", "10.0.1.50"), &open.owners), "another group");
        let deny = EgressRules { rules: Vec::new(), default: Action::Deny };
        assert!(ruleset(Source::Local(LOCAL), deny).is_stale(&own, &open.owners));
    }
}
