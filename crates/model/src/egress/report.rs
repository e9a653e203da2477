//! What a runner reports about its egress, and which tasks it may therefore run.

use core::net::Ipv4Addr;

use crate::limits::{EGRESS_DETAIL_BYTES_MAX, RUNNER_ADDRESSES_MAX, RUNNER_DENIED_MAX};
use crate::units::Millis;
use crate::work::Capabilities;

/// Part of each join of a runner that has any egress setting.
///
/// From cluster version 6, workers send one too. It `enforces` while the worker captures its
/// processes' connections, and has at most the one address that they leave from. That is `Ready`, or
/// `Claiming` while the worker waits to change its tunnel. Its `detail` names the tunnel's holder,
/// and is empty for a worker that connects directly.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EgressReport {
    /// Of this group's plan that the rest of the report reflects; 0 before the first.
    pub revision: u64,
    /// Its firewall rules are in place.
    pub enforces: bool,
    /// Why they are not, for the operator; otherwise empty.
    pub problem: Box<str>,
    /// All that it declares, by ascending public address.
    pub addresses: Vec<AddressReport>,
    /// Connections denied since the runner started, by ascending project number; never 0.
    pub denied: Vec<(u64, u64)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddressReport {
    /// What destinations see.
    pub public: Ipv4Addr,
    /// What connections are translated or bound to on the machine. `None` for `External` only.
    pub local: Option<Ipv4Addr>,
    pub provider: Provider,
    pub state: AddressState,
    /// Explains the state to the operator; may be empty.
    pub detail: Box<str>,
    /// The newest one.
    pub verification: Option<Verification>,
}

/// The result of the path check is the start of `detail`, which nodes of every release store and
/// show. The election reads these texts, so they must never change.
impl AddressReport {
    pub const PATH_BROKEN: &str = "cannot reach the echo server";
    pub const PATH_WORKS: &str = "reaches the echo server";

    /// Whether the machine may be elected as the address's holder.
    pub fn can_hold(&self) -> bool {
        self.provider != Provider::External
            && !matches!(self.state, AddressState::Mismatch | AddressState::Failed)
    }

    /// It is a holder whose verifications have been unable to connect for some time.
    pub fn has_broken_path(&self) -> bool {
        self.state == AddressState::Ready && self.detail.starts_with(Self::PATH_BROKEN)
    }

    /// It is a standby that has been able to connect to the echo server for some time.
    pub fn has_working_path(&self) -> bool {
        self.state == AddressState::Standby && self.detail.starts_with(Self::PATH_WORKS)
    }
}

/// How an address gets to its holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Provider {
    /// The operator has put it there.
    Static,
    /// The holder associates the Elastic IP with its local address.
    Aws,
    /// The holder adds the local address to an interface, and announces it by ARP.
    Local,
    /// It is a NAT gateway's. Every machine that declares it is a holder.
    External,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressState {
    /// The machine could hold it, but its plan does not say so.
    Standby,
    /// It is the holder, and is attaching or first verifying the address.
    Claiming,
    /// Connections leave from it.
    Ready,
    /// Verification saw another source. The machine has stopped using it.
    Mismatch,
    /// The machine cannot hold it, and has stopped using it.
    Failed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Verification {
    /// `EgressPlan::verify_round` when it started.
    pub round: u64,
    /// When it ended, by the machine's clock.
    pub at: Millis,
    pub verdict: Verdict,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The echo server saw an expected address.
    Match,
    Mismatch {
        seen: Ipv4Addr,
    },
    /// There is no usable answer, or no echo URL. This does not stop placement.
    Inconclusive {
        why: Box<str>,
    },
}

/// What a project with egress settings requires of a runner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressNeed {
    /// The revision from which plans contain its present settings.
    pub revision: u64,
    /// As `ProjectPlan::addresses`.
    pub addresses: Option<Vec<Ipv4Addr>>,
    pub has_rules: bool,
}

/// Why a runner cannot run a project's tasks; ordered from the furthest to the closest miss.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Unsuitable {
    /// It declares none of the project's addresses.
    NoAddress,
    /// It runs tasks as processes.
    NoContainers,
    /// It has no firewall rules: none are configured, or it has a problem.
    NotEnforcing,
    /// It declares one of the project's addresses, but none is ready or being claimed.
    NotHolding,
    /// It is claiming one of them.
    Claiming,
    /// It has not applied the project's present settings yet.
    Outdated,
    /// One of the project's addresses is moving away from it.
    Moving,
}

impl EgressReport {
    pub fn address(&self, public: Ipv4Addr) -> Option<&AddressReport> {
        self.addresses.iter().find(|report| report.public == public)
    }

    /// Sorted and cut to the limits, so that no report keeps a runner from joining.
    pub fn bounded(mut self) -> EgressReport {
        self.addresses.sort_by_key(|address| address.public);
        self.addresses.dedup_by_key(|address| address.public);
        self.addresses.truncate(RUNNER_ADDRESSES_MAX);
        self.denied.retain(|(_, count)| *count > 0);
        self.denied.sort_unstable();
        self.denied.dedup_by_key(|(project, _)| *project);
        self.denied.truncate(RUNNER_DENIED_MAX);
        shorten(&mut self.problem);
        for address in &mut self.addresses {
            shorten(&mut address.detail);
            if let Some(Verification { verdict: Verdict::Inconclusive { why }, .. }) =
                &mut address.verification
            {
                shorten(why);
            }
        }
        self
    }
}

fn shorten(text: &mut Box<str>) {
    if text.len() > EGRESS_DETAIL_BYTES_MAX {
        *text = crate::text::abridged(text, EGRESS_DETAIL_BYTES_MAX).into();
    }
}

impl EgressNeed {
    /// The address that a task starting on this runner leaves from; `None` for the host's.
    pub fn fit(&self, runner: Option<&Capabilities>) -> Result<Option<Ipv4Addr>, Unsuitable> {
        let report = runner.and_then(|runner| runner.egress.as_ref());
        let declared: Vec<&AddressReport> = match (&self.addresses, report) {
            (Some(own), Some(report)) => own.iter().filter_map(|it| report.address(*it)).collect(),
            _ => Vec::new(),
        };
        if self.addresses.is_some() && declared.is_empty() {
            return Err(Unsuitable::NoAddress);
        }
        let is_worker = runner.is_some_and(|runner| runner.worker.is_some());
        if !is_worker && !runner.is_some_and(|runner| runner.containers) {
            return Err(Unsuitable::NoContainers);
        }
        let translates =
            is_worker || declared.iter().any(|address| address.provider != Provider::External);
        let report = report.filter(|report| report.enforces || !(translates || self.has_rules));
        if report.ok_or(Unsuitable::NotEnforcing)?.revision < self.revision {
            return Err(Unsuitable::Outdated);
        }
        let in_state = |state| declared.iter().find(|address| address.state == state);
        match in_state(AddressState::Ready) {
            Some(address) => Ok(Some(address.public)),
            None if self.addresses.is_none() => Ok(None),
            None if in_state(AddressState::Claiming).is_some() => Err(Unsuitable::Claiming),
            None => Err(Unsuitable::NotHolding),
        }
    }

    /// Whether tasks that already run there must be restarted elsewhere. `revision` is the group's
    /// newest: a runner that reports an older one may be about to become a holder.
    pub fn evicts(&self, runner: Option<&Capabilities>, revision: u64) -> bool {
        let report = runner.and_then(|runner| runner.egress.as_ref());
        let is_current = report.is_none_or(|report| report.revision >= revision);
        // A worker finishes its tasks, and reports those as lost that fail for lack of a tunnel.
        let is_worker = runner.is_some_and(|runner| runner.worker.is_some());
        is_current && !is_worker && self.fit(runner).is_err_and(|why| why < Unsuitable::Claiming)
    }
}
