//! Renders a `Ruleset` as an nft script, and reads nft's listing of the result.
//!
//! Invariants: every rule matches the group's bridge or subnet, so other traffic is not affected.
//! A script contains only numbers, addresses and the validated name of the bridge.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use bessemer_model::egress::{Action, EgressRule, EgressRules, Protocol};
use ipnet::Ipv4Net;

use super::ruleset::{Policy, Probe, Ruleset, Source};
use crate::group::mac_address;
use crate::kernel::routing::MARK;
use crate::settings::overlap;

const TABLE_PREFIX: &str = "bessemer_";
/// Each has the bridge's name until a lease ends: the group's, and that of group 0.
const LEASE_SETS: [&str; 2] = ["lease", "address_lease"];
/// The kernel rounds a timeout down to timer ticks, and 0 would never expire.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// A table is named after its subnet, so that it replaces one that another runner left there.
pub(crate) fn table_name(subnet: Ipv4Net) -> String {
    format!("{TABLE_PREFIX}{subnet}").replace(['.', '/'], "_")
}

/// The subnets of the Bessemer tables in the output of `nft list tables`.
pub(crate) fn table_subnets(listing: &str) -> impl Iterator<Item = Ipv4Net> {
    listing.lines().filter_map(|line| {
        let name = line.strip_prefix("table inet ")?.strip_prefix(TABLE_PREFIX)?;
        let (address, prefix) = name.rsplit_once('_')?;
        format!("{}/{prefix}", address.replace('_', ".")).parse().ok()
    })
}

/// Deletes a table if it exists.
pub(super) fn removal(subnet: Ipv4Net) -> String {
    let name = table_name(subnet);
    format!("add table inet {name}\ndelete table inet {name}\n")
}

/// Makes the two leases end after `left`.
pub(super) fn renewal(ruleset: &Ruleset, left: [Duration; 2]) -> String {
    let (name, bridge) = (table_name(ruleset.subnets.ipv4), &ruleset.bridge);
    let mut script = String::new();
    for (set, left) in LEASE_SETS.into_iter().zip(left) {
        script += &format!("flush set inet {name} {set}\n");
        if left >= TIMEOUT_MIN {
            let timeout = format!("{}s{}ms", left.as_secs(), left.subsec_millis());
            script +=
                &format!("add element inet {name} {set} {{ \"{bridge}\" timeout {timeout} }}\n");
        }
    }
    script
}

/// Whether `renewal` is sure to change the ruleset, and so to raise the generation id.
pub(super) fn renews_any(left: [Duration; 2]) -> bool {
    left.iter().any(|left| *left >= TIMEOUT_MIN)
}

/// Writes the table in one transaction. It forwards nothing without a `renewal`.
///
/// If the table is known to contain `old`, its counters and hooks stay. Otherwise it is replaced.
pub(super) fn table(ruleset: &Ruleset, old: Option<&Ruleset>) -> String {
    let name = table_name(ruleset.subnets.ipv4);
    let mut script = Script(match old {
        Some(_) => format!("flush table inet {name}\n"),
        None => removal(ruleset.subnets.ipv4),
    });
    let former = old.iter().flat_map(|old| old.policies.keys());
    for project in former.filter(|project| !ruleset.policies.contains_key(project)) {
        script.0 += &format!("delete chain inet {name} project_{project}\n");
        script.0 += &format!("delete counter inet {name} denied_{project}\n");
    }
    script.0 += &format!("table inet {name} {{\n");
    for set in LEASE_SETS {
        script.block(format!("set {set}"), ["type ifname", "flags timeout"]);
    }
    let refuse = ["meta l4proto tcp reject with tcp reset", "reject with icmpx admin-prohibited"];
    script.block("chain refuse", refuse);
    for (project, policy) in &ruleset.policies {
        if old.is_none_or(|old| !old.policies.contains_key(project)) {
            script.block(format!("counter denied_{project}"), ["packets 0 bytes 0"]);
        }
        script.block(format!("chain project_{project}"), project_rules(ruleset, *project, policy));
    }
    let bridge = format!("\"{}\"", ruleset.bridge);
    script.block("chain to_host", to_host(ruleset));
    script.block("chain outbound", outbound(ruleset, &bridge));
    // After the mangle priority, where other rules may overwrite the mark.
    script.hook("filter", "prerouting", -110, marks(ruleset, &bridge));
    script.hook("filter", "input", -10, vec![format!("iifname {bridge} goto to_host")]);
    let forward = vec![
        format!("iifname {bridge} goto outbound"),
        "oifname @lease ct state established,related accept".to_owned(),
        format!("oifname {bridge} drop"),
    ];
    script.hook("filter", "forward", -10, forward);
    // Before Docker's and other masquerading rules, which have priority 100.
    script.hook("nat", "postrouting", 90, translations(ruleset, &bridge));
    script.hook("filter", "postrouting", 110, source_checks(ruleset, &bridge));
    script.0 + "}\n"
}

struct Script(String);

impl Script {
    fn block(&mut self, head: impl Display, lines: impl IntoIterator<Item = impl Display>) {
        self.0 += &format!("  {head} {{\n");
        self.0.extend(lines.into_iter().map(|line| format!("    {line}\n")));
        self.0 += "  }\n";
    }

    fn hook(&mut self, kind: &str, hook: &str, priority: i32, rules: Vec<String>) {
        let head = format!("type {kind} hook {hook} priority {priority}; policy accept;");
        self.block(format!("chain {kind}_{hook}"), [head].into_iter().chain(rules));
    }
}

fn set(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    format!("{{ {} }}", items.join(", "))
}

fn slices_of(ruleset: &Ruleset, project: u64) -> impl Iterator<Item = &Ipv4Net> {
    ruleset.owners.iter().filter(move |(_, owner)| **owner == project).map(|(slice, _)| slice)
}

fn api_matches(ruleset: &Ruleset, includes_wildcards: bool) -> impl Iterator<Item = String> {
    ruleset.services.api.iter().filter_map(move |api| match api.ip().is_unspecified() {
        true => includes_wildcards.then(|| format!("tcp dport {}", api.port())),
        false => Some(format!("ip daddr {} tcp dport {}", api.ip(), api.port())),
    })
}

fn probe_match(Probe { from, to, .. }: &Probe) -> String {
    let (source, destination) = (from.ip(), to.ip());
    format!(
        "ip saddr {source} tcp sport {} ip daddr {destination} tcp dport {}",
        from.port(),
        to.port()
    )
}

/// Routing prohibits unmarked packets from the bridge. Those for the host stay unmarked, which
/// closes the ports that other containers publish. Replies are marked for the reverse path filter.
fn marks(ruleset: &Ruleset, bridge: &str) -> Vec<String> {
    let mut matches = vec![format!("iifname {bridge} fib daddr type != local")];
    matches.extend(api_matches(ruleset, true).map(|api| format!("iifname {bridge} {api}")));
    matches.push(format!("ct direction reply ct original ip saddr {}", ruleset.subnets.ipv4));
    matches.into_iter().map(|it| format!("{it} meta mark set meta mark | {MARK:#x}")).collect()
}

fn to_host(ruleset: &Ruleset) -> Vec<String> {
    let mut rules = Vec::new();
    if ruleset.subnets.ipv6.is_some() {
        rules.push("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept".to_owned());
    }
    rules.extend(["meta nfproto ipv6 drop", "ct direction reply accept"].map(str::to_owned));
    rules.extend(api_matches(ruleset, true).map(|api| format!("{api} accept")));
    let resolvers = ruleset.services.resolvers.iter();
    rules.extend(
        resolvers.map(|it| format!("ip daddr {it} meta l4proto {{ tcp, udp }} th dport 53 accept")),
    );
    rules.push("goto refuse".to_owned());
    rules
}

/// Sees every packet, not only the first, so that open connections follow changes.
fn outbound(ruleset: &Ruleset, bridge: &str) -> Vec<String> {
    let mut rules = vec![
        format!("oifname {bridge} drop"),
        "iifname != @lease drop".to_owned(),
        // These would not be translated.
        "ct state invalid,untracked drop".to_owned(),
    ];
    if ruleset.subnets.ipv6.is_some() {
        // By MAC address, because IPV6_FREEBIND lets any process choose its IPv6 source.
        let unrestricted = ruleset
            .policies
            .iter()
            .filter(|(_, policy)| policy.source == Source::Host && policy.rules.is_empty());
        for slice in unrestricted.flat_map(|(project, _)| slices_of(ruleset, *project)) {
            let (first, mask) = (mac_address(slice.network()), slice.netmask().octets()[3]);
            rules.push(format!(
                "meta nfproto ipv6 ether saddr & ff:ff:ff:ff:ff:{mask:02x} == {first} accept"
            ));
        }
    }
    rules.push("meta nfproto ipv6 drop".to_owned());
    rules.push(format!("ip daddr {} goto refuse", ruleset.all_tasks));
    for probe in &ruleset.probes {
        rules.push(format!("{} iifname @address_lease accept", probe_match(probe)));
    }
    if !ruleset.owners.is_empty() {
        let owners = ruleset.owners.iter();
        let verdicts = owners.map(|(slice, project)| format!("{slice} : goto project_{project}"));
        rules.push(format!("ip saddr vmap {}", set(verdicts)));
    }
    rules.push("drop".to_owned());
    rules
}

fn project_rules(ruleset: &Ruleset, project: u64, policy: &Policy) -> Vec<String> {
    let mut rules = match policy.source {
        // Not rejected: connections resume if the address returns, as after a restart.
        Source::Blocked => return vec!["drop".to_owned()],
        Source::Host => Vec::new(),
        Source::Local(_) | Source::External => vec!["iifname != @address_lease drop".to_owned()],
    };
    rules.extend(api_matches(ruleset, false).map(|api| format!("{api} accept")));
    for rule in flatten(&policy.rules, &ruleset.private_networks) {
        let protocol = match (rule.protocol, rule.ports) {
            (Some(Protocol::Tcp), _) => " meta l4proto tcp",
            (Some(Protocol::Udp), _) => " meta l4proto udp",
            (None, Some(_)) => " meta l4proto { tcp, udp }",
            (None, None) => "",
        };
        let ports = match rule.ports {
            Some((first, last)) if first == last => format!(" th dport {first}"),
            Some((first, last)) => format!(" th dport {first}-{last}"),
            None => String::new(),
        };
        let verdict = match rule.action {
            Action::Allow => "accept".to_owned(),
            Action::Deny => format!("counter name denied_{project} goto refuse"),
        };
        rules.push(format!("ip daddr {}{protocol}{ports} {verdict}", rule.network));
    }
    rules
}

/// A list whose first match decides as `EgressRules::allows` does. Its last rule matches all.
fn flatten(rules: &EgressRules, private_networks: &[Ipv4Net]) -> Vec<EgressRule> {
    let all = |action, network| EgressRule { action, network, protocol: None, ports: None };
    let mut flat = Vec::new();
    for private in private_networks {
        let inside = rules.rules.iter();
        let inside = inside.filter(|it| it.applies_in(private) && overlap(&it.network, private));
        flat.extend(inside.map(|rule| match private.contains(&rule.network) {
            true => *rule,
            false => EgressRule { network: *private, ..*rule },
        }));
        flat.push(all(Action::Deny, *private));
    }
    flat.extend(&rules.rules);
    flat.push(all(rules.default, Ipv4Net::default()));
    flat
}

/// Traffic to a private network through a tunnel gets the tunnel's address, the only one that the
/// other end routes back.
fn tunnel_match(ruleset: &Ruleset) -> Option<String> {
    let networks = &ruleset.private_networks;
    (!networks.is_empty()).then(|| format!("ip daddr {} meta oiftype != ether", set(networks)))
}

fn translations(ruleset: &Ruleset, bridge: &str) -> Vec<String> {
    let translation = |source| match source {
        Source::Local(local) => Some(format!("snat ip to {local}")),
        Source::Host | Source::External => Some("masquerade".to_owned()),
        Source::Blocked => None,
    };
    let subnets = ruleset.subnets;
    let mut rules = vec![
        // A table that a crash left behind must not translate a later network with this subnet.
        format!("meta nfproto ipv4 meta mark & {MARK:#x} == 0 return"),
        format!("oifname {bridge} return"),
        format!("ip saddr {} return", subnets.gateway()),
    ];
    rules.extend(
        tunnel_match(ruleset).map(|it| format!("ip saddr {} {it} masquerade", subnets.ipv4)),
    );
    for (project, policy) in &ruleset.policies {
        // A probe of the address in use takes the same rule as the project's tasks.
        for probe in ruleset.probes.iter().filter(|probe| probe.source != policy.source) {
            if slices_of(ruleset, *project).any(|slice| slice.contains(probe.from.ip())) {
                rules.extend(
                    translation(probe.source).map(|it| format!("{} {it}", probe_match(probe))),
                );
            }
        }
        let slices = set(slices_of(ruleset, *project));
        rules.extend(translation(policy.source).map(|it| format!("ip saddr {slices} {it}")));
    }
    rules.extend(subnets.ipv6.map(|subnet| format!("ip6 saddr {subnet} masquerade")));
    rules
}

/// Drops packets whose source is wrong after translation: because of an old conntrack entry,
/// another table's rule, or masquerading that picked an egress address.
fn source_checks(ruleset: &Ruleset, bridge: &str) -> Vec<String> {
    let subnets = ruleset.subnets;
    let mut rules = vec![
        format!("oifname {bridge} accept"),
        format!("ip saddr {} accept", subnets.gateway()),
        format!("ip saddr {} drop", subnets.ipv4),
        "ct direction reply accept".to_owned(),
    ];
    // A probe must show a wrong source, not hide it.
    for Probe { from, to, .. } in &ruleset.probes {
        rules.push(format!(
            "ct original ip saddr {} meta l4proto tcp ct original proto-src {} ip daddr {} accept",
            from.ip(),
            from.port(),
            to.ip()
        ));
    }
    for (project, policy) in &ruleset.policies {
        let own = format!("ct original ip saddr {}", set(slices_of(ruleset, *project)));
        if let Source::Local(local) = policy.source {
            rules.push(format!("{own} ip saddr {local} accept"));
            let others = set(&ruleset.reserved);
            rules.extend(
                tunnel_match(ruleset).map(|it| format!("{own} {it} ip saddr != {others} accept")),
            );
            rules.push(format!("{own} drop"));
        }
    }
    if !ruleset.reserved.is_empty() {
        let reserved = set(&ruleset.reserved);
        rules.push(format!("ct original ip saddr {} ip saddr {reserved} drop", subnets.ipv4));
    }
    rules
}

/// The output of `nft list table`, split into what must stay the same and what changes.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Listing {
    pub rules: String,
    /// Packets denied since the table was written, by project.
    pub denied: BTreeMap<u64, u64>,
}

impl Listing {
    pub fn parse(text: &str) -> Listing {
        let mut listing = Listing { rules: String::new(), denied: BTreeMap::new() };
        let mut block = "";
        for line in text.lines().map(str::trim) {
            block = line.strip_suffix(" {").unwrap_or(if line == "}" { "" } else { block });
            let project = block.strip_prefix("counter denied_").and_then(|it| it.parse().ok());
            let packets =
                line.strip_prefix("packets ").and_then(|it| it.split(' ').next()?.parse().ok());
            if let (Some(project), Some(packets)) = (project, packets) {
                listing.denied.insert(project, packets);
            } else if !(block.starts_with("set ") && line.starts_with("elements = ")) {
                listing.rules.extend([line, "\n"]);
            }
        }
        listing
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::ruleset::tests::{LOCAL, ruleset};
    use super::*;

    fn rule(action: Action, network: &str, ports: Option<(u16, u16)>) -> EgressRule {
        EgressRule { action, network: network.parse().unwrap(), protocol: None, ports }
    }

    fn chain(ruleset: &Ruleset, name: &str) -> Vec<String> {
        let (script, head) = (table(ruleset, None), format!("chain {name} {{"));
        let lines = script.lines().map(str::trim).skip_while(|line| *line != head).skip(1);
        let rules = lines.take_while(|line| *line != "}").filter(|line| !line.starts_with("type "));
        rules.map(str::to_owned).collect()
    }

    #[test]
    fn flattened_rules_decide_as_the_model_does() {
        let private = ["10.8.0.0/16", "172.20.0.0/24"].map(|text| text.parse().unwrap());
        let mut choices = Vec::new();
        for network in ["0.0.0.0/0", "10.0.0.0/8", "10.8.0.0/16", "10.8.1.0/24", "192.0.2.7/32"] {
            for action in [Action::Allow, Action::Deny] {
                let udp = Some(Protocol::Udp);
                choices
                    .extend([rule(action, network, None), rule(action, network, Some((80, 90)))]);
                choices.push(EgressRule { protocol: udp, ..rule(action, network, None) });
            }
        }
        let pairs = choices.iter().flat_map(|one| choices.iter().map(move |two| vec![*one, *two]));
        for (rules, default) in
            pairs.flat_map(|it| [(it.clone(), Action::Allow), (it, Action::Deny)])
        {
            let rules = EgressRules { rules, default };
            let flat = EgressRules { rules: flatten(&rules, &private), default: Action::Allow };
            for address in
                ["10.8.1.1", "10.8.2.1", "10.9.0.1", "172.20.0.1", "192.0.2.7", "8.8.8.8"]
            {
                let address: Ipv4Addr = address.parse().unwrap();
                for (protocol, port) in
                    [(Protocol::Tcp, 80), (Protocol::Tcp, 91), (Protocol::Udp, 91)]
                {
                    let expected = rules.allows(&private, address, protocol, port);
                    assert_eq!(
                        flat.allows(&[], address, protocol, port),
                        expected,
                        "{rules:?} {address}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_project_with_an_address_needs_its_lease_and_follows_its_rules() {
        let database = rule(Action::Allow, "10.8.0.7/32", Some((5432, 5432)));
        let rules = EgressRules { rules: vec![database], default: Action::Deny };
        let ruleset = ruleset(Source::Local(LOCAL), rules);
        let allowed = "ip daddr 10.8.0.7/32 meta l4proto { tcp, udp } th dport 5432 accept";
        let expected = [
            "iifname != @address_lease drop",
            allowed,
            "ip daddr 10.8.0.0/16 counter name denied_1 goto refuse",
            allowed,
            "ip daddr 0.0.0.0/0 counter name denied_1 goto refuse",
        ];
        assert_eq!(chain(&ruleset, "project_1"), expected);
        let translation = chain(&ruleset, "nat_postrouting").pop();
        assert_eq!(translation.unwrap(), "ip saddr { 10.200.0.8/29 } snat ip to 10.0.1.50");
    }

    #[test]
    fn only_the_probe_of_a_blocked_project_is_translated() {
        let mut ruleset = ruleset(Source::Blocked, EgressRules::default());
        let (from, to) = ("10.200.0.8:40000".parse().unwrap(), "192.0.2.7:80".parse().unwrap());
        ruleset.probes.push(Probe { from, to, source: Source::Local(LOCAL) });
        assert_eq!(chain(&ruleset, "project_1"), ["drop"]);
        let mut translations = chain(&ruleset, "nat_postrouting");
        translations.retain(|rule| rule.contains("snat"));
        let probe = "ip saddr 10.200.0.8 tcp sport 40000 ip daddr 192.0.2.7 tcp dport 80";
        assert_eq!(translations, [format!("{probe} snat ip to 10.0.1.50")]);
    }

    #[test]
    fn ipv6_is_only_for_projects_without_settings() {
        let has_ipv6 = |source, default, subnet: &str| {
            let mut ruleset = ruleset(source, EgressRules { rules: Vec::new(), default });
            ruleset.subnets.ipv6 = subnet.parse().ok();
            chain(&ruleset, "outbound")
                .iter()
                .any(|rule| rule.ends_with("02:42:0a:c8:00:08 accept"))
        };
        assert!(has_ipv6(Source::Host, Action::Allow, "fd00::/64"));
        assert!(!has_ipv6(Source::Host, Action::Allow, ""));
        assert!(!has_ipv6(Source::Host, Action::Deny, "fd00::/64"));
        assert!(!has_ipv6(Source::Local(LOCAL), Action::Allow, "fd00::/64"));
    }

    #[test]
    fn an_update_keeps_the_counters_of_remaining_projects() {
        let old = ruleset(Source::Host, EgressRules::default());
        let update = table(&ruleset(Source::Blocked, EgressRules::default()), Some(&old));
        assert!(!update.contains("delete") && !update.contains("counter denied_1"), "{update}");
        let empty = Ruleset { owners: BTreeMap::new(), policies: BTreeMap::new(), ..old.clone() };
        let removal = "delete counter inet bessemer_10_200_0_0_24 denied_1";
        assert!(table(&empty, Some(&old)).contains(removal));
        assert!(table(&old, Some(&empty)).contains("counter denied_1 {"));
    }

    #[test]
    fn a_lease_that_is_nearly_over_gets_no_element() {
        let ruleset = ruleset(Source::Host, EgressRules::default());
        let script = renewal(&ruleset, [9_050, 3].map(Duration::from_millis));
        let expected = "flush set inet T lease\n\
                        add element inet T lease { \"br-a\" timeout 9s50ms }\n\
                        flush set inet T address_lease\n";
        assert_eq!(script, expected.replace('T', "bessemer_10_200_0_0_24"));
    }

    #[test]
    fn listings_differ_by_rules_but_not_by_counters_or_leases() {
        let listing = |packets: u64, elements: &str, rule: &str| {
            Listing::parse(&format!(
                "table inet t {{\n\tcounter denied_7 {{\n\t\tpackets {packets} bytes 60\n\t}}\n\
                 \tset lease {{\n\t\ttype ifname\n{elements}\t}}\n\
                 \tchain c {{\n\t\t{rule}\n\t}}\n}}\n"
            ))
        };
        let (old, new) = (listing(0, "", "drop"), listing(3, "\t\telements = { \"a\" }\n", "drop"));
        assert_eq!((&old.rules, new.denied), (&new.rules, BTreeMap::from([(7, 3)])));
        assert_ne!(old.rules, listing(0, "", "accept").rules);
    }

    #[test]
    fn table_names_give_back_their_subnets() {
        let subnet: Ipv4Net = "10.200.4.0/22".parse().unwrap();
        let listing =
            format!("table ip nat\ntable inet bessemer_x\ntable inet {}\n", table_name(subnet));
        assert_eq!(table_subnets(&listing).collect::<Vec<_>>(), [subnet]);
    }
}
