//! What the runner of one Raft group calls: leases and reports, addresses for its containers, and
//! the check before a task starts.
//!
//! Not here: creating the bridge and the containers, which the runner does.

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::egress::{EgressPlan, EgressReport};
use bessemer_seam::BoxFuture;
use ipnet::{Ipv4Net, Ipv6Net};
use tokio::time::timeout;

use crate::agent::Shared;
use crate::firewall::is_interface_name;
use crate::kernel::{blocking, routing};
use crate::reconcile::AppliedGroup;
use crate::state::Site;

/// For the firewall to take a new slice, and for a task to be admitted.
const APPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// A runner has three seconds to leave.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(1_500);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
const SLOW: &str = "The egress rules were not applied in time";

/// The subnets of one group's bridge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Subnets {
    pub ipv4: Ipv4Net,
    pub ipv6: Option<Ipv6Net>,
}

impl Subnets {
    pub fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.ipv4.network().to_bits() + 1)
    }
}

impl fmt::Display for Subnets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.ipv4)?;
        self.ipv6.map_or(Ok(()), |ipv6| write!(f, ",{ipv6}"))
    }
}

/// A group's bridge as the container engine reports it.
#[derive(Clone, Debug)]
pub struct Bridge {
    /// Of the interface.
    pub name: String,
    /// The addresses of the containers on it.
    pub used: BTreeSet<Ipv4Addr>,
}

/// Gives verifications the network that a project's tasks use.
pub trait TaskNetworks: Send + Sync {
    /// Creates the network if there is none. Bounded in time.
    fn open(&self, project: u64) -> BoxFuture<'_, Result<TaskNetwork, String>>;
}

pub struct TaskNetwork {
    /// A process in the network namespace.
    pub process: i64,
    /// From `Group::lease_address`; `None` without a firewall.
    pub address: Option<Ipv4Addr>,
    /// Keeps the network alive.
    pub owner: Arc<dyn Any + Send + Sync>,
}

/// An address in a project's slice. The slice stays the project's until this is dropped and the
/// engine no longer has a container there.
pub struct AddressLease {
    group: Group,
    address: Ipv4Addr,
}

impl AddressLease {
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The MAC address that the container must have.
    pub fn mac_address(&self) -> String {
        mac_address(self.address)
    }
}

impl Drop for AddressLease {
    fn drop(&mut self) {
        self.group.with_site(|site| site.slices.release(self.address));
    }
}

/// As Docker derived it before version 28.
pub(crate) fn mac_address(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:42:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

pub(crate) fn checked_name(name: String) -> Result<String, String> {
    match is_interface_name(&name) {
        true => Ok(name),
        false => Err(format!("the task bridge has the unusable name {name:?}. Remove its network")),
    }
}

/// One group's handle on the agent.
#[derive(Clone)]
pub struct Group {
    shared: Arc<Shared>,
    index: usize,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("index", &self.index).finish_non_exhaustive()
    }
}

impl Group {
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> Group {
        Group { shared, index }
    }

    fn with_site<T>(&self, work: impl FnOnce(&mut Site) -> T) -> Option<T> {
        self.shared.state().groups[self.index].site.as_mut().map(work)
    }

    pub(crate) fn change_site<T>(&self, work: impl FnOnce(&mut Site) -> T) -> Option<T> {
        self.shared.change(|state| state.groups[self.index].site.as_mut().map(work))
    }

    /// `None` before the first reconciliation.
    fn applied<T>(&self, read: impl FnOnce(&AppliedGroup) -> T) -> Option<T> {
        self.shared.applied.borrow().groups.get(self.index).map(read)
    }

    /// `None` without a firewall: the bridge is then the engine's to configure.
    pub fn subnets(&self) -> Option<Subnets> {
        self.with_site(|site| site.subnets)
    }

    /// For the next join.
    pub fn report(&self) -> EgressReport {
        let is_leaving = self.shared.state().is_leaving;
        let (applied, none) = (self.shared.applied.borrow(), AppliedGroup::default());
        let group = applied.groups.get(self.index).unwrap_or(&none);
        let report = EgressReport {
            revision: group.revision,
            enforces: group.enforces,
            problem: group.problem.as_deref().unwrap_or_default().into(),
            addresses: if is_leaving { Vec::new() } else { applied.addresses.clone() },
            denied: group.denied.iter().map(|(project, total)| (*project, total.count)).collect(),
        };
        report.bounded()
    }

    /// As `Backend::lease_renewed`.
    pub fn lease_renewed(&self, until: Duration, plan: Option<Arc<EgressPlan>>) {
        self.shared.change(|state| {
            let group = &mut state.groups[self.index];
            group.plan = Some(plan.or(group.plan.take()).unwrap_or_default());
            group.lease_until = until;
        });
    }

    /// Whether tasks could start: the firewall is in place, or none is configured.
    pub fn is_ready(&self) -> bool {
        self.subnets().is_none() || self.applied(|group| group.enforces) == Some(true)
    }

    pub fn set_networks(&self, networks: Arc<dyn TaskNetworks>) {
        self.shared.state().groups[self.index].networks = Some(networks);
    }

    pub(crate) async fn task_network(&self, project: u64) -> Result<TaskNetwork, String> {
        let networks = self.shared.state().groups[self.index].networks.clone();
        networks.ok_or("the runner has not started yet")?.open(project).await
    }

    /// Why the container engine is unusable, or `None` when it responds.
    pub fn set_engine_problem(&self, problem: Option<String>) {
        self.shared.state().groups[self.index].engine_problem = problem;
    }

    /// Fails if a route other than that of `bridge` overlaps the group's subnet.
    pub async fn check_routes(&self, bridge: &str) -> Result<(), String> {
        let (Some(subnets), bridge) = (self.subnets(), bridge.to_owned()) else { return Ok(()) };
        match blocking(move || routing::overlapping_route(subnets.ipv4, &bridge)).await {
            Ok(None) => Ok(()),
            Ok(Some(route)) => Err(format!(
                "egress_subnet ({}) overlaps the host's route {route}. Choose an unused network",
                subnets.ipv4
            )),
            Err(error) => Err(format!("cannot read the host's routes: {error}")),
        }
    }

    /// The addresses that are leased now. Take them before inspecting the bridge, and pass them to
    /// `set_bridge`: a container may start and be abandoned while the engine responds.
    pub fn leased(&self) -> BTreeSet<Ipv4Addr> {
        self.with_site(|site| site.slices.leased().clone()).unwrap_or_default()
    }

    /// Names the bridge, and frees the slices that have no container and none of `leased`.
    pub fn set_bridge(&self, bridge: &Bridge, leased: &BTreeSet<Ipv4Addr>) {
        self.change_site(|site| {
            site.bridge = Some(checked_name(bridge.name.clone()));
            site.slices.free_unused(&(&bridge.used | leased));
        });
    }

    /// There is no usable bridge, so tasks wait.
    pub fn set_bridge_problem(&self, problem: String) {
        self.change_site(|site| site.bridge = Some(Err(problem)));
    }

    /// An address for a new network of `project`, once the firewall has its slice. `None` without a
    /// firewall.
    pub async fn lease_address(
        &self,
        project: u64,
        bridge: &Bridge,
    ) -> Result<Option<AddressLease>, String> {
        let Some(address) = self.with_site(|site| site.slices.lease(project, &bridge.used)) else {
            return Ok(None);
        };
        let address = address.ok_or("egress_subnet has no free slice. Configure a larger one")?;
        let lease = AddressLease { group: self.clone(), address };
        self.await_firewall(APPLY_TIMEOUT).await?;
        Ok(Some(lease))
    }

    /// Waits until all earlier changes are in the kernel. Fails at once if the firewall has a
    /// problem.
    pub(crate) async fn await_firewall(&self, limit: Duration) -> Result<(), String> {
        if self.subnets().is_none() {
            return Ok(());
        }
        if !self.await_applied(limit, |group| group.enforces || group.problem.is_some()).await {
            return Err(SLOW.to_owned());
        }
        let problem = self.applied(|group| group.problem.clone()).flatten();
        problem.map_or(Ok(()), Err)
    }

    /// Waits for a reconciliation that starts after this call and satisfies `is_done`.
    async fn await_applied(
        &self,
        limit: Duration,
        is_done: impl Fn(&AppliedGroup) -> bool,
    ) -> bool {
        let serial = self.shared.change(|state| state.serial);
        let mut applied = self.shared.applied.subscribe();
        let done = applied.wait_for(|applied| {
            applied.serial > serial && applied.groups.get(self.index).is_some_and(&is_done)
        });
        timeout(limit, done).await.is_ok()
    }

    /// What keeps a task of `project` from starting, for its user.
    fn obstacle(&self, group: &AppliedGroup, project: u64, has_firewall: bool) -> Option<String> {
        if has_firewall && !group.enforces {
            let why = group.problem.as_deref().unwrap_or("they are being set up");
            Some(format!("This runner's egress rules are not in place: {why}"))
        } else if group.blocked.contains(&project) {
            Some("None of the project's egress addresses is ready on this runner".to_owned())
        } else if group.lease_until <= self.shared.now() {
            Some("This runner's lease has ended".to_owned())
        } else {
            None
        }
    }

    /// What `admit` would wait for.
    pub fn awaited(&self, project: u64) -> Option<String> {
        let has_firewall = self.subnets().is_some();
        self.applied(|group| self.obstacle(group, project, has_firewall)).flatten()
    }

    /// Returns once a task of `project` may start. That takes microseconds unless the ruleset has
    /// changed since it was last read back.
    pub async fn admit(&self, project: u64) -> Result<(), String> {
        let has_firewall = self.subnets().is_some();
        let is_clear = |group: &AppliedGroup| self.obstacle(group, project, has_firewall).is_none();
        let is_unchanged = |verified: Option<u32>| {
            !has_firewall
                || verified.is_some_and(|id| self.shared.generation.get().ok() == Some(id))
        };
        let verified = self.applied(|group| is_clear(group).then_some(group.generation)).flatten();
        if verified.is_some_and(is_unchanged) || self.await_applied(APPLY_TIMEOUT, is_clear).await {
            return Ok(());
        }
        Err(self.awaited(project).unwrap_or_else(|| SLOW.to_owned()))
    }

    /// For a runner that stops and has ended its tasks. Group 0 gives up the machine's addresses,
    /// unless tasks are kept.
    pub async fn leave(&self) {
        let shared = &self.shared;
        if self.index != 0 || shared.options.keeps_tasks {
            return;
        }
        shared.change(|state| state.is_leaving = true);
        let mut attached = shared.attached.subscribe();
        let detached =
            async { drop(timeout(LEAVE_TIMEOUT, attached.wait_for(|it| *it == 0)).await) };
        tokio::join!(shared.settle(LEAVE_TIMEOUT), detached);
    }

    /// Removes the table and the routing rules. No task may run any more.
    pub async fn close(&self) {
        self.change_site(|site| site.is_closed = true);
        self.shared.settle(CLOSE_TIMEOUT).await;
    }
}
