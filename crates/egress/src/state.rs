//! What the agent knows, and what follows from it for addresses and rulesets. It does no I/O.
//!
//! Not here: applying it (`reconcile.rs`). Times are by the runtime's `elapsed`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::Millis;
use bessemer_model::egress::{AddressState, EgressPlan};

use crate::address::{Address, Conditions};
use crate::firewall::{Policy, Probe, Ruleset, Services, Source};
use crate::group::{Subnets, TaskNetworks};
use crate::settings::Settings;
use crate::slices::Slices;

/// How long the engine or the firewall may be unusable before a standby should take over.
const OUTAGE_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct State {
    /// Counts the requests for a reconciliation; see `Applied::serial`.
    pub serial: u64,
    /// Empty until the agent has started.
    pub groups: Vec<GroupState>,
    /// As `Settings::addresses`.
    pub addresses: Vec<Address>,
    pub services: Services,
    /// The machine no longer offers its addresses.
    pub is_leaving: bool,
}

#[derive(Default)]
pub(crate) struct GroupState {
    pub plan: Option<Arc<EgressPlan>>,
    pub lease_until: Duration,
    pub networks: Option<Arc<dyn TaskNetworks>>,
    /// `None` without a firewall.
    pub site: Option<Site>,
    pub engine_problem: Option<String>,
    /// Since when the engine or the firewall has been unusable, and the newest reason.
    pub trouble: Option<(Duration, String)>,
}

/// The bridge of a group with a firewall, and what is on it.
pub(crate) struct Site {
    pub subnets: Subnets,
    /// Its name, or why there is none; `None` until the runner has looked.
    pub bridge: Option<Result<String, String>>,
    pub slices: Slices,
    pub probes: Vec<Probe>,
    /// The runner has stopped for good, and the table is to be removed.
    pub is_closed: bool,
}

impl State {
    pub fn new(settings: &Settings) -> State {
        let interval = settings.echo.as_ref().map(|_| settings.verify_interval);
        let addresses = settings.addresses.iter();
        State {
            serial: 0,
            groups: Vec::new(),
            addresses: addresses.map(|it| Address::new(*it, settings.provider, interval)).collect(),
            services: Services::default(),
            is_leaving: false,
        }
    }

    /// The end of the lease under which addresses are held.
    pub fn address_lease(&self) -> Duration {
        let first = self.groups.first().filter(|_| !self.is_leaving);
        first.map_or(Duration::ZERO, |group| group.lease_until)
    }

    /// The group, number and addresses of a project that uses `public`. Prefers a group with a
    /// lease.
    pub fn user_of(&self, public: Ipv4Addr, now: Duration) -> Option<(usize, u64, &[Ipv4Addr])> {
        let users = self.groups.iter().enumerate().filter_map(|(index, group)| {
            group.plan.as_ref()?.projects.iter().find_map(|(number, project)| {
                let addresses = project.addresses.as_deref()?;
                addresses.contains(&public).then_some((index, *number, addresses))
            })
        });
        users.min_by_key(|(index, ..)| self.groups[*index].lease_until <= now)
    }

    /// Brings the states of the addresses up to date, and logs their changes.
    pub fn refresh(&mut self, now: Duration, wall: Millis) {
        let plan = self.groups.first().and_then(|group| group.plan.clone()).unwrap_or_default();
        let has_lease = now < self.address_lease();
        let mut troubles = self.groups.iter().filter_map(|group| group.trouble.clone());
        let outage = troubles.find(|(since, _)| now >= *since + OUTAGE_AFTER).map(|(_, why)| why);
        for index in 0..self.addresses.len() {
            let public = self.addresses[index].declared.public;
            let is_held = has_lease && plan.holds.contains(&public);
            let is_used = is_held && self.user_of(public, now).is_some();
            let (address, outage) = (&mut self.addresses[index], outage.as_deref());
            let before = address.state();
            address.update(Conditions {
                now,
                wall,
                is_held,
                is_used,
                outage,
                round: plan.verify_round,
            });
            match address.state() {
                state if state == before => {}
                state @ (AddressState::Failed | AddressState::Mismatch) => {
                    let (address, why) = (public, address.report().detail);
                    tracing::error!(%address, ?state, %why, "cannot use an egress address");
                }
                state => tracing::info!(address = %public, ?state, "egress address changed state"),
            }
        }
    }

    /// The source of a project with these `ProjectPlan::addresses`.
    pub fn source(&self, addresses: Option<&[Ipv4Addr]>) -> Source {
        let Some(addresses) = addresses else { return Source::Host };
        let mut ready = self.addresses.iter().filter(|it| it.state() == AddressState::Ready);
        match ready.find(|address| addresses.contains(&address.declared.public)) {
            Some(address) => address.declared.local.map_or(Source::External, Source::Local),
            None => Source::Blocked,
        }
    }

    /// `None` until the group has a plan and a bridge. Until then, the table of an earlier start
    /// stays as it is.
    pub fn ruleset(&self, group: &GroupState, settings: &Settings) -> Option<Ruleset> {
        let (plan, site) = (group.plan.as_ref()?, group.site.as_ref()?);
        let policy = |number: &u64| {
            let project = plan.projects.get(number);
            let source = self.source(project.and_then(|project| project.addresses.as_deref()));
            let rules = project.map(|project| project.rules.clone()).unwrap_or_default();
            (*number, Policy { source, rules })
        };
        let policies: BTreeMap<u64, Policy> = site.slices.owners().values().map(policy).collect();
        Some(Ruleset {
            bridge: site.bridge.clone()?.ok()?,
            subnets: site.subnets,
            all_tasks: settings.subnet?,
            private_networks: settings.private_networks.clone(),
            reserved: settings.addresses.iter().filter_map(|declared| declared.local).collect(),
            services: self.services.clone(),
            owners: site.slices.owners().clone(),
            policies,
            probes: site.probes.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::ProjectId;
    use bessemer_model::egress::{EgressRules, ProjectPlan};

    use super::*;
    use crate::settings::Keys;
    use crate::settings::tests::UNSET;

    const SECOND: Duration = Duration::from_secs(1);
    const PUBLIC: [Ipv4Addr; 2] = [Ipv4Addr::new(203, 0, 113, 7), Ipv4Addr::new(203, 0, 113, 8)];

    fn source_at(state: &mut State, secs: u32) -> Source {
        let now = SECOND * secs;
        state.refresh(now, Millis(0));
        for address in &mut state.addresses {
            if let Some(ticket) = address.attach_due(now) {
                address.attached(ticket, Ok(()), now, SECOND);
            }
        }
        state.refresh(now, Millis(0));
        state.source(Some(&PUBLIC))
    }

    /// Group 0 holds both addresses until second 100; a project of group 1 uses them.
    fn holder() -> State {
        let addresses = &["10.0.1.8=203.0.113.8".to_owned(), "10.0.1.7=203.0.113.7".to_owned()];
        let keys = Keys { addresses, provider: "local", subnet: "10.200.0.0/16", ..UNSET };
        let mut state = State::new(&Settings::parse(&keys).unwrap().unwrap());
        state.addresses.iter_mut().for_each(|address| address.host_check = Some(Ok(())));
        let (id, rules) = (ProjectId::new("a"), EgressRules::default());
        let projects =
            BTreeMap::from([(1, ProjectPlan { id, addresses: Some(PUBLIC.into()), rules })]);
        let plans = [
            (EgressPlan { holds: PUBLIC.into(), ..EgressPlan::default() }, 100),
            (EgressPlan { projects, ..EgressPlan::default() }, 200),
        ];
        state.groups.extend(plans.map(|(plan, secs)| GroupState {
            plan: Some(Arc::new(plan)),
            lease_until: SECOND * secs,
            ..GroupState::default()
        }));
        state
    }

    #[test]
    fn a_project_uses_its_first_ready_address_under_the_lease_of_group_0() {
        let mut state = holder();
        assert_eq!(source_at(&mut state, 1), Source::Local(Ipv4Addr::new(10, 0, 1, 7)));
        state.addresses[0].host_check = Some(Err("absent".to_owned()));
        assert_eq!(source_at(&mut state, 99), Source::Local(Ipv4Addr::new(10, 0, 1, 8)));
        assert_eq!(source_at(&mut state, 100), Source::Blocked);
        assert_eq!(
            [None, Some(&[][..])].map(|it| state.source(it)),
            [Source::Host, Source::Blocked]
        );
    }

    #[test]
    fn lasting_trouble_in_any_group_gives_the_addresses_up() {
        let mut state = holder();
        state.groups[1].trouble = Some((SECOND, "the engine is down".to_owned()));
        assert_ne!(source_at(&mut state, 10), Source::Blocked);
        assert_eq!(source_at(&mut state, 11), Source::Blocked);
        assert_eq!(state.addresses[0].state(), AddressState::Failed);
    }
}
