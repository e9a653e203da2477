//! Parses and validates the `egress_*` configuration keys.
//!
//! Not here: whether the host fits them, which can change and is checked while running.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use bessemer_model::egress::{Provider, check_address};
use bessemer_model::limits::RUNNER_ADDRESSES_MAX;
use ipnet::{Ipv4Net, Ipv6Net};

use crate::echo::Echo;
use crate::group::Subnets;
use crate::provider::{Attacher, AwsOptions};

const PRIVATE_NETWORKS_MAX: usize = 32;
/// The smallest subnet of one group: 31 slices.
const GROUP_PREFIX_MAX: u8 = 24;
const GROUP_IPV6_PREFIX_MAX: u8 = 112;
const SUBNET_PREFIX_MIN: u8 = 12;
const VERIFY_INTERVAL_MS_MIN: u64 = 100;
const VERIFY_INTERVAL_MS_MAX: u64 = 86_400_000;
const INTERFACE_BYTES_MAX: usize = 15;

/// The values of the keys `egress_NAME`. An empty text means that the key is not set.
#[derive(Clone, Copy, Debug)]
pub struct Keys<'a> {
    pub addresses: &'a [String],
    pub provider: &'a str,
    pub subnet: &'a str,
    pub private_networks: &'a [String],
    pub ipv6_subnet: &'a str,
    pub interface: &'a str,
    pub echo_url: &'a str,
    pub verify_interval_ms: u64,
    pub aws_region: &'a str,
    pub aws_endpoint: &'a str,
    pub aws_metadata_endpoint: &'a str,
    pub runs_tasks: bool,
    /// `container_engine` is set.
    pub has_engine: bool,
}

/// An entry of `egress_addresses`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Declared {
    pub public: Ipv4Addr,
    /// `None` with provider `external`.
    pub local: Option<Ipv4Addr>,
}

/// The valid settings of a machine that has addresses or a firewall.
#[derive(Clone, Debug)]
pub struct Settings {
    /// By ascending public address.
    pub(crate) addresses: Vec<Declared>,
    pub(crate) provider: Provider,
    /// Of all groups together. `None` turns the firewall off.
    pub(crate) subnet: Option<Ipv4Net>,
    pub(crate) private_networks: Vec<Ipv4Net>,
    pub(crate) echo: Option<Echo>,
    pub(crate) verify_interval: Duration,
    pub(crate) has_containers: bool,
    ipv6_subnet: Option<Ipv6Net>,
    interface: Option<String>,
    aws: AwsOptions,
}

impl Settings {
    /// `None` if the machine has nothing to hold or enforce. The error names the key.
    pub fn parse(keys: &Keys<'_>) -> Result<Option<Settings>, String> {
        let provider = provider(keys.provider)?;
        let has_containers = keys.runs_tasks && keys.has_engine;
        let echo = given(keys.echo_url).map(|url| Echo::parse(&url)).transpose();
        let settings = Settings {
            addresses: addresses(keys.addresses, provider)?,
            provider,
            subnet: given(keys.subnet).map(|text| network("egress_subnet", &text)).transpose()?,
            private_networks: private_networks(keys.private_networks)?,
            echo: echo.map_err(|why| with_key("egress_echo_url", why))?,
            verify_interval: Duration::from_millis(keys.verify_interval_ms),
            has_containers,
            ipv6_subnet: given(keys.ipv6_subnet).map(|text| ipv6_subnet(&text)).transpose()?,
            interface: given(keys.interface),
            aws: AwsOptions {
                region: given(keys.aws_region),
                endpoint: given(keys.aws_endpoint),
                metadata_endpoint: given(keys.aws_metadata_endpoint),
            },
        };
        settings.check_relations(keys)?;
        settings.check_subnet()?;
        settings.attacher()?;
        let settings = Settings { subnet: settings.subnet.filter(|_| has_containers), ..settings };
        Ok((settings.subnet.is_some() || !settings.addresses.is_empty()).then_some(settings))
    }

    fn check_relations(&self, keys: &Keys<'_>) -> Result<(), String> {
        let translates = self.provider != Provider::External && !self.addresses.is_empty();
        let has_private = !self.private_networks.is_empty();
        let is_name = |name: &str| {
            name.len() <= INTERFACE_BYTES_MAX
                && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
        };
        let problem = if keys.runs_tasks && !keys.has_engine && has_private {
            "egress_private_networks cannot be enforced for tasks that run as processes. Set \
             container_engine and egress_subnet"
        } else if keys.runs_tasks && !keys.has_engine && self.subnet.is_some() {
            "egress_subnet applies only to tasks in containers. Set container_engine"
        } else if self.has_containers && self.subnet.is_none() && (translates || has_private) {
            "egress_subnet is missing; egress_addresses and egress_private_networks need it when \
             tasks run in containers. Set it to an unused network, such as 10.200.0.0/16"
        } else if self.ipv6_subnet.is_some() && self.subnet.is_none() {
            "egress_ipv6_subnet needs egress_subnet"
        } else if self.interface.is_some() && self.provider != Provider::Local {
            "egress_interface applies only to egress_provider local"
        } else if !self.interface.as_deref().is_none_or(is_name) {
            "egress_interface is not the name of an interface, such as eth0"
        } else if !(VERIFY_INTERVAL_MS_MIN..=VERIFY_INTERVAL_MS_MAX)
            .contains(&keys.verify_interval_ms)
        {
            return Err(format!(
                "egress_verify_interval_ms must be {VERIFY_INTERVAL_MS_MIN} to \
                 {VERIFY_INTERVAL_MS_MAX}"
            ));
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    fn check_subnet(&self) -> Result<(), String> {
        let Some(subnet) = self.subnet else { return Ok(()) };
        if subnet.prefix_len() < SUBNET_PREFIX_MIN || check_address(subnet.addr()).is_err() {
            return Err(format!(
                "egress_subnet {subnet} is larger than /{SUBNET_PREFIX_MIN} or reserved. Use an \
                 unused private network, such as 10.200.0.0/16"
            ));
        }
        if let Some(private) = self.private_networks.iter().find(|it| overlap(it, &subnet)) {
            return Err(format!(
                "egress_subnet {subnet} overlaps {private} of egress_private_networks. Choose \
                 another egress_subnet"
            ));
        }
        let mut all = self.addresses.iter().flat_map(|it| it.local.into_iter().chain([it.public]));
        if let Some(address) = all.find(|address| subnet.contains(address)) {
            return Err(format!(
                "egress_subnet {subnet} contains {address} of egress_addresses. Choose another \
                 egress_subnet"
            ));
        }
        self.subnets(1).map(drop)
    }

    /// The subnets of each of `groups` Raft groups; empty without a firewall.
    pub fn subnets(&self, groups: usize) -> Result<Vec<Subnets>, String> {
        let Some(subnet) = self.subnet else { return Ok(Vec::new()) };
        let bits = groups.next_power_of_two().ilog2() as u8;
        let too_small = |key: &str, prefix_max: u8| {
            let prefix = prefix_max.saturating_sub(bits);
            format!("{key} is too small for {groups} Raft group(s). Use /{prefix} or larger")
        };
        let prefix = subnet.prefix_len() + bits;
        let parts = subnet.subnets(prefix).ok().filter(|_| prefix <= GROUP_PREFIX_MAX);
        let parts = parts.ok_or_else(|| too_small("egress_subnet", GROUP_PREFIX_MAX))?;
        let ipv6 = self.ipv6_subnet.map(|subnet| {
            let prefix = subnet.prefix_len() + bits;
            let parts = subnet.subnets(prefix).ok().filter(|_| prefix <= GROUP_IPV6_PREFIX_MAX);
            parts.ok_or_else(|| too_small("egress_ipv6_subnet", GROUP_IPV6_PREFIX_MAX))
        });
        let mut ipv6 = ipv6.transpose()?.into_iter().flatten();
        Ok(parts.take(groups).map(|ipv4| Subnets { ipv4, ipv6: ipv6.next() }).collect())
    }

    pub fn has_addresses(&self) -> bool {
        !self.addresses.is_empty()
    }

    pub(crate) fn attacher(&self) -> Result<Attacher, String> {
        match self.provider {
            Provider::Static | Provider::External => Ok(Attacher::fixed()),
            Provider::Local => Ok(Attacher::local(self.interface.clone())),
            Provider::Aws => Attacher::aws(self.aws.clone()),
        }
    }
}

/// Parses `egress_private_networks`. The result has no overlaps.
pub fn private_networks(texts: &[String]) -> Result<Vec<Ipv4Net>, String> {
    const KEY: &str = "egress_private_networks";
    if texts.len() > PRIVATE_NETWORKS_MAX {
        return Err(format!("{KEY} has more than {PRIVATE_NETWORKS_MAX} networks"));
    }
    let mut networks: Vec<Ipv4Net> = Vec::new();
    for text in texts {
        let network = network(KEY, text)?;
        if let Some(other) = networks.iter().find(|other| overlap(other, &network)) {
            return Err(format!("{KEY}: {network} overlaps {other}. List only the larger one"));
        }
        networks.push(network);
    }
    Ok(networks)
}

pub(crate) fn overlap(one: &Ipv4Net, other: &Ipv4Net) -> bool {
    one.contains(other) || other.contains(one)
}

fn given(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn with_key(key: &str, why: String) -> String {
    if why.contains(key) { why } else { format!("{key}: {why}") }
}

fn provider(text: &str) -> Result<Provider, String> {
    match text {
        "static" => Ok(Provider::Static),
        "aws" => Ok(Provider::Aws),
        "local" => Ok(Provider::Local),
        "external" => Ok(Provider::External),
        _ => {
            Err(format!("egress_provider {text:?} is unknown. Use static, aws, local or external"))
        }
    }
}

fn network(key: &str, text: &str) -> Result<Ipv4Net, String> {
    match text.trim().parse::<Ipv4Net>() {
        Ok(network) if network == network.trunc() => Ok(network),
        Ok(network) => Err(format!("{key}: {network} has host bits set. Use {}", network.trunc())),
        Err(_) => Err(format!("{key}: {text:?} is not an IPv4 network, such as 10.200.0.0/16")),
    }
}

fn ipv6_subnet(text: &str) -> Result<Ipv6Net, String> {
    let network = text.trim().parse::<Ipv6Net>().ok();
    network.filter(|it| *it == it.trunc() && it.prefix_len() >= 32).ok_or_else(|| {
        format!("egress_ipv6_subnet: {text:?} is not an IPv6 network, such as fd00:be55::/64")
    })
}

fn addresses(texts: &[String], provider: Provider) -> Result<Vec<Declared>, String> {
    if texts.len() > RUNNER_ADDRESSES_MAX {
        return Err(format!("egress_addresses has more than {RUNNER_ADDRESSES_MAX} entries"));
    }
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for text in texts {
        let declared =
            declared(text, provider).map_err(|why| format!("egress_addresses: {text:?} {why}"))?;
        for address in BTreeSet::from_iter(declared.local.into_iter().chain([declared.public])) {
            if !seen.insert(address) {
                return Err(format!(
                    "egress_addresses lists {address} twice. Each entry needs its own addresses"
                ));
            }
        }
        all.push(declared);
    }
    all.sort_by_key(|declared| declared.public);
    Ok(all)
}

fn declared(text: &str, provider: Provider) -> Result<Declared, &'static str> {
    let parse = |part: &str| {
        let malformed = "is not an IPv4 address or LOCAL=PUBLIC, such as 10.0.1.50=203.0.113.7";
        part.trim().parse::<Ipv4Addr>().map_err(|_| malformed)
    };
    let (local, public) = text.split_once('=').unwrap_or((text, text));
    let (local, public) = (parse(local)?, parse(public)?);
    if check_address(public).is_err() || !(local.is_loopback() || check_address(local).is_ok()) {
        return Err("has a reserved address. Use the address that destinations see");
    }
    match provider {
        Provider::External if text.contains('=') => {
            Err("is a pair. With egress_provider external, list the NAT gateway's addresses")
        }
        Provider::External => Ok(Declared { public, local: None }),
        Provider::Aws if local == public => {
            Err("is not a pair. With egress_provider aws, write PRIVATE_ADDRESS=ELASTIC_IP")
        }
        _ => Ok(Declared { public, local: Some(local) }),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A machine with containers and no egress key set.
    pub const UNSET: Keys<'static> = Keys {
        addresses: &[],
        provider: "static",
        subnet: "",
        private_networks: &[],
        ipv6_subnet: "",
        interface: "",
        echo_url: "",
        verify_interval_ms: 60_000,
        aws_region: "",
        aws_endpoint: "",
        aws_metadata_endpoint: "",
        runs_tasks: true,
        has_engine: true,
    };
    const FIREWALL: Keys<'static> = Keys { subnet: "10.200.0.0/16", ..UNSET };

    fn list(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    #[track_caller]
    fn assert_rejected(keys: Keys<'_>, part: &str) {
        let error = Settings::parse(&keys).unwrap_err();
        assert!(error.contains(part), "{error}");
    }

    #[test]
    fn only_addresses_or_a_firewall_need_an_agent() {
        assert!(Settings::parse(&UNSET).unwrap().is_none());
        assert!(Settings::parse(&FIREWALL).unwrap().is_some());
        let idle = Keys { runs_tasks: false, ..FIREWALL };
        assert!(Settings::parse(&idle).unwrap().is_none());
        let addresses = &list("203.0.113.8,10.0.1.5=203.0.113.7");
        let holder = Settings::parse(&Keys { addresses, ..idle }).unwrap().unwrap();
        assert_eq!(holder.subnet, None);
        assert_eq!(holder.addresses[0].local, Some(Ipv4Addr::new(10, 0, 1, 5)));
        assert_eq!(holder.addresses[1].local, Some(Ipv4Addr::new(203, 0, 113, 8)));
    }

    #[test]
    fn bad_addresses_are_rejected() {
        for (text, provider, part) in [
            ("example.com", "static", "not an IPv4 address"),
            ("10.0.0.1=::1", "static", "not an IPv4 address"),
            ("127.0.0.1", "static", "reserved"),
            ("0.0.0.0=203.0.113.7", "static", "reserved"),
            ("10.0.0.1=203.0.113.7,10.0.0.1=203.0.113.8", "static", "10.0.0.1 twice"),
            ("10.0.0.1=203.0.113.7,10.0.0.2=203.0.113.7", "static", "203.0.113.7 twice"),
            ("10.200.0.9=203.0.113.7", "static", "contains 10.200.0.9"),
            ("10.0.0.1=203.0.113.7", "external", "is a pair"),
            ("203.0.113.7", "aws", "not a pair"),
            ("203.0.113.7", "gcp", "unknown"),
        ] {
            assert_rejected(Keys { addresses: &list(text), provider, ..FIREWALL }, part);
        }
    }

    #[test]
    fn settings_that_cannot_be_enforced_are_rejected() {
        let (addresses, private_networks) = (&list("203.0.113.7"), &list("10.8.0.0/16"));
        assert_rejected(Keys { addresses, ..UNSET }, "egress_subnet is missing");
        assert!(Settings::parse(&Keys { addresses, provider: "external", ..UNSET }).is_ok());
        assert_rejected(Keys { private_networks, ..UNSET }, "egress_subnet is missing");
        assert_rejected(Keys { private_networks, has_engine: false, ..UNSET }, "processes");
        assert!(Settings::parse(&Keys { private_networks, runs_tasks: false, ..UNSET }).is_ok());
        assert_rejected(Keys { has_engine: false, ..FIREWALL }, "container_engine");
        assert_rejected(Keys { ipv6_subnet: "fd00::/64", ..UNSET }, "needs egress_subnet");
        assert_rejected(Keys { interface: "eth0", ..FIREWALL }, "egress_provider local");
        assert_rejected(Keys { verify_interval_ms: 0, ..FIREWALL }, "egress_verify_interval_ms");
        assert_rejected(Keys { echo_url: "ftp://a", ..FIREWALL }, "egress_echo_url");
    }

    #[test]
    fn bad_networks_are_rejected() {
        assert_rejected(Keys { subnet: "10.200.0.1/16", ..UNSET }, "Use 10.200.0.0/16");
        assert_rejected(Keys { subnet: "10.200.0.0/25", ..UNSET }, "Use /24 or larger");
        assert_rejected(Keys { subnet: "127.0.0.0/16", ..UNSET }, "reserved");
        assert_rejected(Keys { ipv6_subnet: "10.0.0.0/8", ..FIREWALL }, "not an IPv6 network");
        for (text, part) in
            [("10.0.0.0/8", "overlaps 10.0.0.0/8"), ("10.8.0.0/16,10.8.1.0/24", "larger")]
        {
            assert_rejected(Keys { private_networks: &list(text), ..FIREWALL }, part);
        }
    }

    #[test]
    fn groups_get_disjoint_subnets() {
        let keys = Keys { subnet: "10.200.0.0/22", ipv6_subnet: "fd00::/64", ..UNSET };
        let settings = Settings::parse(&keys).unwrap().unwrap();
        let parts: Vec<String> =
            settings.subnets(3).unwrap().iter().map(Subnets::to_string).collect();
        assert_eq!(parts[0], "10.200.0.0/24,fd00::/66");
        assert_eq!(parts[2], "10.200.2.0/24,fd00::8000:0:0:0/66");
        assert!(settings.subnets(5).unwrap_err().contains("Use /21 or larger"));
    }
}
