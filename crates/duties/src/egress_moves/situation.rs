//! What all groups know about the addresses that may move, and which standbys could take them.

use core::cmp::Reverse;
use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bessemer_engine::Fault;
use bessemer_engine::read_egress::{self, AddressUse};
use bessemer_engine::read_work::{self, RunnerView};
use bessemer_model::egress::{AddressMoves, AddressReport, AddressState, EgressReport};
use bessemer_model::{PoolName, RunnerId};
use bessemer_seam::consensus::Consensus;

/// As this node has applied it.
#[derive(Default)]
pub struct Situation {
    /// Of each group.
    pub(super) moves: Vec<AddressMoves>,
    /// Each assigned address, with its holder if that is live and declares it.
    pub(super) holders: BTreeMap<Ipv4Addr, Option<RunnerId>>,
    /// The live runners with egress settings.
    pub(super) machines: BTreeMap<RunnerId, Machine>,
    /// For each address that may move, on the runner that it would leave.
    pub(super) uses: BTreeMap<Ipv4Addr, AddressUse>,
    /// Those of `uses` that this runner last reported as ready to some group.
    pub(super) ready_on_source: BTreeSet<Ipv4Addr>,
}

pub(super) struct Machine {
    /// By an operator, or because it is stopping.
    pub is_drained: bool,
    /// The pools in which it can run tasks of projects with addresses.
    pub pools: Vec<PoolName>,
    pub report: EgressReport,
}

fn machine(runner: RunnerView) -> Option<(RunnerId, Machine)> {
    let capabilities = runner.capabilities.filter(|_| !runner.lost)?;
    let report = capabilities.egress?;
    let runs_tasks =
        (runner.slots > 0 || capabilities.stopping) && capabilities.containers && report.enforces;
    let pools = if runs_tasks { runner.pools } else { Vec::new() };
    Some((
        runner.id,
        Machine { is_drained: runner.drained || capabilities.stopping, pools, report },
    ))
}

impl Situation {
    /// Covers the moving addresses, those of drained or broken holders, and `requested`.
    pub fn read(
        groups: &[Arc<dyn Consensus>],
        requested: Option<Ipv4Addr>,
    ) -> Result<Situation, Fault> {
        let first = groups[0].find(read_egress::assignments)?;
        let mut found = Situation { moves: vec![first.moves], ..Situation::default() };
        // Before the tasks: a count is final only if its group already had the move.
        for group in &groups[1..] {
            found.moves.push(group.find(read_egress::assignments)?.moves);
        }
        if !first.addresses.is_empty() {
            let runners = groups[0].find(read_work::runners)?;
            found.machines = runners.into_iter().filter_map(machine).collect();
        }
        for assigned in first.addresses {
            let address = assigned.address;
            let holder = assigned.holder.filter(|holder| found.report(holder, address).is_some());
            found.holders.insert(address, holder.clone());
            let moving = found.moves().by_address.get(&address).map(|one| one.from.clone());
            let holder = holder.filter(|it| {
                found.is_drained(it)
                    || found.has_broken_path(it, address)
                    || requested == Some(address)
            });
            if let Some(source) = moving.or(holder) {
                found.read_use(groups, address, &source)?;
            }
        }
        Ok(found)
    }

    fn read_use(
        &mut self,
        groups: &[Arc<dyn Consensus>],
        address: Ipv4Addr,
        source: &RunnerId,
    ) -> Result<(), Fault> {
        let used = self.uses.entry(address).or_default();
        for group in groups {
            group.find(|rows| read_egress::add_use(rows, address, source, used))?;
            let report = group.find(|rows| read_egress::report(rows, source))?.unwrap_or_default();
            if report.address(address).is_some_and(|it| it.state == AddressState::Ready) {
                self.ready_on_source.insert(address);
            }
        }
        Ok(())
    }

    /// Those of group 0.
    pub fn moves(&self) -> &AddressMoves {
        &self.moves[0]
    }

    pub fn is_assigned(&self, address: Ipv4Addr) -> bool {
        self.holders.contains_key(&address)
    }

    /// `None` unless a live runner holds it.
    pub fn holder(&self, address: Ipv4Addr) -> Option<&RunnerId> {
        self.holders.get(&address)?.as_ref()
    }

    pub fn is_drained(&self, runner: &RunnerId) -> bool {
        self.machines.get(runner).is_some_and(|machine| machine.is_drained)
    }

    pub(super) fn report(&self, runner: &RunnerId, address: Ipv4Addr) -> Option<&AddressReport> {
        self.machines.get(runner)?.report.address(address)
    }

    pub(super) fn can_hold(&self, runner: &RunnerId, address: Ipv4Addr) -> bool {
        self.report(runner, address).is_some_and(AddressReport::can_hold)
    }

    pub(super) fn has_broken_path(&self, runner: &RunnerId, address: Ipv4Addr) -> bool {
        self.report(runner, address).is_some_and(AddressReport::has_broken_path)
    }

    /// The standbys that are not drained: first those that lack the fewest of the holder's pools,
    /// and among those the nodes.
    pub fn standbys(&self, address: Ipv4Addr) -> Vec<&RunnerId> {
        let others = self.machines.keys().filter(|id| self.holder(address) != Some(*id));
        let mut all: Vec<_> =
            others.filter(|id| self.can_hold(id, address) && !self.is_drained(id)).collect();
        all.sort_by_key(|id| (self.lost_pools(address, id).len(), Reverse(id.is_of_node())));
        all
    }

    /// The holder's pools in which `standby` runs no tasks.
    pub fn lost_pools(&self, address: Ipv4Addr, standby: &RunnerId) -> Vec<&PoolName> {
        let (now, then) = (self.pools(self.holder(address)), self.pools(Some(standby)));
        now.iter().filter(|pool| !then.contains(pool)).collect()
    }

    /// Whether a move to `standby` would end push deliveries from the address.
    pub fn stops_pushes(&self, address: Ipv4Addr, standby: &RunnerId) -> bool {
        self.holder(address).is_some_and(RunnerId::is_of_node)
            && !standby.is_of_node()
            && self.uses.get(&address).is_some_and(|used| used.has_subscribers)
    }

    /// Whether `standby` may get the address without being named by an operator: it can send the
    /// holder's pushes, and run the tasks of one of its pools.
    pub fn is_substitute(&self, address: Ipv4Addr, standby: &RunnerId) -> bool {
        let pools = self.pools(self.holder(address));
        !self.stops_pushes(address, standby)
            && (pools.is_empty() || self.lost_pools(address, standby).len() < pools.len())
    }

    fn pools(&self, runner: Option<&RunnerId>) -> &[PoolName] {
        runner.and_then(|id| self.machines.get(id)).map_or(&[], |machine| &machine.pools)
    }
}
