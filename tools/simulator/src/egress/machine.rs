//! A model of a machine's egress: it applies plans after a delay, claims addresses, and sometimes
//! loses one and recovers.
//!
//! As in the kernel, rules and attached addresses outlive the process and expire with its lease.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_model::egress::{AddressReport, AddressState, EgressPlan, EgressReport, Provider};
use bessemer_seam::runtime::Runtime;
use bessemer_service::group_of;

use super::Ledger;
use super::history::{Source, Use};
use crate::queues::{TENANTS, project_of};
use crate::remote;
use crate::runtime::{Life, NodeRuntime};
use crate::seed::Rng;

/// Declared by all machines with egress settings.
pub(super) const MOVABLE: [Ipv4Addr; 3] = [address(1), address(2), address(3)];
/// Declared by node 1 alone.
pub(super) const FIXED: Ipv4Addr = address(4);
/// Of a NAT gateway, behind which the machines with even numbers are.
pub const GATEWAY: Ipv4Addr = address(5);
/// One for each owner and pool, so that all tasks can finish: the first is declared by the nodes,
/// the second by the remote machine.
pub(super) const SPARES: [[Ipv4Addr; 2]; 3] =
    [[address(10), address(20)], [address(11), address(21)], [address(12), address(22)]];
/// The node without egress settings.
const UNCONFIGURED: NodeId = NodeId(3);

/// Range of the time between two steps.
const STEP_MS: (u64, u64) = (60, 300);
const CLAIM_MS_MAX: u64 = 300;
const FAILURE_MS: (u64, u64) = (300, 4_000);
/// Of a million steps with an address.
const FAILURES: u32 = 15_000;

const fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(203, 0, 113, number)
}

pub(super) fn declared(machine: NodeId) -> Vec<(Ipv4Addr, Provider)> {
    if machine == UNCONFIGURED {
        return Vec::new();
    }
    let spares = SPARES.map(|spares| spares[usize::from(machine == remote::MACHINE)]);
    let movable = MOVABLE.into_iter().chain(spares).map(|address| (address, Provider::Aws));
    let fixed = (machine == NodeId(1)).then_some((FIXED, Provider::Static));
    let gateway = machine.0.is_multiple_of(2).then_some((GATEWAY, Provider::External));
    movable.chain(fixed).chain(gateway).collect()
}

/// All times are by its clock.
pub(super) struct Machine {
    clock: NodeRuntime,
    rng: Rng,
    groups: Vec<Rules>,
    addresses: BTreeMap<Ipv4Addr, Address>,
    /// Its tasks cannot connect until then.
    path_broken_until: Duration,
}

/// The rules of one group.
#[derive(Clone, Default)]
struct Rules {
    plan: Arc<EgressPlan>,
    until: Duration,
    /// Of `plan`, if the present process applied it; otherwise 0.
    revision: u64,
    /// A lease that the next step applies, with its plan.
    pending: Option<(Duration, Option<Arc<EgressPlan>>)>,
}

struct Address {
    provider: Provider,
    state: AddressState,
    /// When the claim or the failure ends.
    due: Duration,
    is_attached: bool,
}

impl Machine {
    /// What holds at this moment, whether or not the process runs.
    pub(super) fn uses(&self) -> Vec<Use> {
        let now = self.clock.elapsed();
        let is_held = |address: &Ipv4Addr| {
            now < self.groups[0].until
                && self.addresses.get(address).is_some_and(|it| it.is_attached)
        };
        let route = |tenant| {
            let project = project_of(tenant);
            let rules = &self.groups[group_of(&project, self.groups.len())];
            let own = rules.plan.projects.values().find(|plan| plan.id == project);
            let source = match own.and_then(|plan| plan.addresses.as_ref()) {
                Some(addresses) => Source::Address(addresses.iter().copied().find(is_held)?),
                None => Source::Host,
            };
            (now < rules.until).then_some(Use::Routes(tenant, source))
        };
        let held = self.addresses.keys().copied().filter(is_held).map(Use::Holds);
        held.chain((0..TENANTS).filter_map(route)).collect()
    }

    pub(super) fn has_failed(&self, address: Ipv4Addr) -> bool {
        matches!(self.addresses[&address].state, AddressState::Failed | AddressState::Mismatch)
    }

    fn step(&mut self, may_fail: bool) {
        use AddressState::{Claiming, Failed, Mismatch, Ready, Standby};
        for rules in &mut self.groups {
            let Some((until, plan)) = rules.pending.take() else { continue };
            rules.until = until;
            if let Some(plan) = plan {
                (rules.revision, rules.plan) = (plan.revision, plan);
            }
        }
        let (first, now, rng) = (&self.groups[0], self.clock.elapsed(), &mut self.rng);
        if first.revision == 0 {
            return;
        }
        let mut after = |low, high| now + Duration::from_millis(rng.between(low, high));
        let (claimed, recovered) = (after(0, CLAIM_MS_MAX), after(FAILURE_MS.0, FAILURE_MS.1));
        if may_fail && rng.chance(FAILURES / 2) {
            self.path_broken_until = recovered;
        }
        for (public, address) in &mut self.addresses {
            (address.state, address.due) = match address.state {
                Failed | Mismatch if now < address.due => continue,
                _ if !first.plan.holds.contains(public) => (Standby, now),
                Standby => (Claiming, claimed),
                _ if now >= first.until => (Claiming, claimed),
                _ if may_fail && rng.chance(FAILURES) => {
                    (*rng.pick(&[Failed, Mismatch]), recovered)
                }
                Claiming if now < address.due => continue,
                // As on a real machine, a recovery does not wait for a join.
                Claiming | Ready | Failed | Mismatch => (Ready, now),
            };
            address.is_attached = address.state == Ready;
        }
    }

    fn report(&self, group: usize) -> EgressReport {
        let report = |(&public, address): (&Ipv4Addr, &Address)| AddressReport {
            public,
            local: (address.provider != Provider::External).then_some(public),
            provider: address.provider,
            state: address.state,
            detail: match (address.state, self.clock.elapsed() < self.path_broken_until) {
                (AddressState::Ready, true) => AddressReport::PATH_BROKEN.into(),
                (AddressState::Standby, false) => AddressReport::PATH_WORKS.into(),
                _ => "".into(),
            },
            verification: None,
        };
        let (revision, addresses) =
            (self.groups[group].revision, self.addresses.iter().map(report));
        let addresses = addresses.collect();
        EgressReport { revision, enforces: true, addresses, ..EgressReport::default() }
    }
}

impl Ledger {
    /// Starts the egress of a new process on `machine`, before its runners.
    pub fn start(&self, machine: NodeId, life: Life) {
        let started = self.with(|entries| {
            let declared = declared(machine);
            if declared.is_empty() {
                entries.add_unconfigured(machine);
                return None;
            }
            let (sim, old) = (entries.sim.clone(), entries.machines.remove(&machine));
            let was_attached =
                |public| old.as_ref().is_some_and(|old| old.addresses[&public].is_attached);
            let address = |(public, provider)| {
                let (state, due) = (AddressState::Standby, Duration::ZERO);
                (public, Address { provider, state, due, is_attached: was_attached(public) })
            };
            let addresses = declared.into_iter().map(address).collect();
            let mut groups =
                old.map_or_else(|| vec![Rules::default(); entries.groups.len()], |old| old.groups);
            groups.iter_mut().for_each(|rules| (rules.revision, rules.pending) = (0, None));
            let new = Machine {
                clock: sim.runtime(life),
                rng: sim.fork_rng(),
                groups,
                addresses,
                path_broken_until: Duration::ZERO,
            };
            entries.machines.insert(machine, new);
            Some(sim)
        });
        let Some(sim) = started.flatten() else { return };
        let (ledger, clock, mut rng) = (self.clone(), sim.runtime(life), sim.fork_rng());
        sim.spawn(life, async move {
            loop {
                clock.sleep(Duration::from_millis(rng.between(STEP_MS.0, STEP_MS.1))).await;
                ledger.with(|entries| {
                    if let Some(state) = entries.machines.get_mut(&machine) {
                        state.step(!entries.is_healed);
                    }
                    entries.sample();
                });
            }
        });
    }

    /// `None` for a machine without egress settings.
    pub fn report(&self, machine: NodeId, group: usize) -> Option<EgressReport> {
        self.with(|entries| Some(entries.machines.get(&machine)?.report(group)))?
    }

    /// As `Backend::lease_renewed`.
    pub fn lease_renewed(
        &self,
        (machine, group): (NodeId, usize),
        until: Duration,
        plan: Option<Arc<EgressPlan>>,
    ) {
        self.with(|entries| {
            let Some(state) = entries.machines.get_mut(&machine) else { return };
            let pending = &mut state.groups[group].pending;
            *pending = Some((until, plan.or(pending.take().and_then(|(_, plan)| plan))));
        });
    }
}
