//! What the egress checker reads. All times are true virtual time.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_history::event::Tenant;
use bessemer_model::egress::EgressOwner;
use bessemer_model::{NodeId, TaskId};

#[derive(Clone, Debug, Default)]
pub struct History {
    /// Number of Raft groups.
    pub groups: usize,
    /// Of each tenant, oldest first. Each is in force until the next.
    pub settings: Vec<Vec<Settings>>,
    pub confirmations: Vec<Confirmation>,
    /// Ordered by `from`, for each `Use`.
    pub spans: Vec<Span>,
    pub attempts: Vec<Attempt>,
    pub handovers: Vec<Handover>,
    /// Machines without egress settings. No confirmation waits for them.
    pub unconfigured: BTreeSet<NodeId>,
    /// Assigned addresses that a live machine declared and none used, long after the last fault.
    /// `None` if the run did not get that far.
    pub unheld: Option<Vec<Ipv4Addr>>,
}

/// A project's source.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// When the first node applied it.
    pub from: Duration,
    /// `None`: the project uses the addresses of its hosts.
    pub owner: Option<EgressOwner>,
    pub addresses: BTreeSet<Ipv4Addr>,
}

/// By `at`, every live runner with egress settings had reported the tenant's settings of `since`.
#[derive(Clone, Copy, Debug)]
pub struct Confirmation {
    pub tenant: Tenant,
    pub since: Duration,
    pub at: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Source {
    Host,
    Address(Ipv4Addr),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Use {
    /// The machine has the address attached, under a valid lease.
    Holds(Ipv4Addr),
    /// The tenant's connections would have this source. Without such a span they are dropped.
    Routes(Tenant, Source),
}

/// What a machine did at every sample from `from` to `until`, inclusive.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub machine: NodeId,
    pub what: Use,
    pub from: Duration,
    pub until: Duration,
    /// It ended with a failure or a mismatch on the machine.
    pub has_failed: bool,
}

/// At `at`, group 0 allowed a planned move to take the address from `machine`.
#[derive(Clone, Copy, Debug)]
pub struct Handover {
    pub address: Ipv4Addr,
    pub machine: NodeId,
    pub at: Duration,
}

/// One run of a worker, which may connect at any time.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    pub task: TaskId,
    pub tenant: Tenant,
    pub machine: NodeId,
    pub assigned: Duration,
    pub started: Duration,
    pub ended: Duration,
}

impl Settings {
    pub fn allows(&self, source: Source) -> bool {
        match source {
            Source::Host => self.owner.is_none(),
            Source::Address(address) => self.addresses.contains(&address),
        }
    }
}

impl Span {
    /// The times that it shares with `from..=until`.
    pub fn overlap(&self, from: Duration, until: Duration) -> Option<(Duration, Duration)> {
        Some((self.from.max(from), self.until.min(until))).filter(|(from, until)| from <= until)
    }
}

impl History {
    /// The tenant's settings that were in force at some time in `from..=until`.
    pub fn in_force(
        &self,
        tenant: Tenant,
        from: Duration,
        until: Duration,
    ) -> impl Iterator<Item = &Settings> {
        let all = &self.settings[tenant as usize];
        let first = all.partition_point(|one| one.from < from).saturating_sub(1);
        all[first..].iter().take_while(move |one| one.from <= until)
    }
}
