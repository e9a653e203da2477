//! Egress: which source addresses a project's connections have, and where they may go.
//!
//! Not here: enforcing it on a machine (crate `egress`). All of it needs cluster version 2.
//! Invariant: an address has one owner, and at most one holder unless it is a NAT gateway's.

mod moves;
mod ranges;
mod report;
mod rules;

use core::net::Ipv4Addr;
use std::collections::BTreeMap;
use std::fmt;

pub use ipnet::Ipv4Net;
pub use moves::{AddressMove, AddressMoves, MoveCause, MoveStage};
pub use ranges::Restricted;
pub use report::{
    AddressReport, AddressState, EgressNeed, EgressReport, Provider, Unsuitable, Verdict,
    Verification,
};
pub use rules::{Action, EgressRule, EgressRules, Protocol, Route};

use crate::ids::ProjectId;
use crate::limits::EGRESS_SET_NAME_BYTES_MAX;
use crate::rejection::Rejection;

/// Whom an address is assigned to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EgressOwner {
    Project(ProjectId),
    /// A named set that projects share. It exists while it has an address.
    Set(Box<str>),
}

impl fmt::Display for EgressOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EgressOwner::Project(project) => write!(f, "project {project}"),
            EgressOwner::Set(name) => write!(f, "set {name}"),
        }
    }
}

/// The addresses that a project's connections come from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum EgressSource {
    /// Those of whichever machine runs the task.
    #[default]
    Host,
    /// Those assigned to the project. While it has none, its tasks wait.
    Own,
    /// Those of a set. While that has none, its tasks wait.
    Set(Box<str>),
}

impl EgressSource {
    /// Whose addresses these are for `project`; `None` for `Host`.
    pub fn owner(&self, project: &ProjectId) -> Option<EgressOwner> {
        match self {
            EgressSource::Host => None,
            EgressSource::Own => Some(EgressOwner::Project(project.clone())),
            EgressSource::Set(name) => Some(EgressOwner::Set(name.clone())),
        }
    }

    /// Rejects a change that would replace all of a project's addresses: `SettingInvalid`.
    pub fn check_change(&self, to: &EgressSource) -> Result<(), Rejection> {
        let uses = match self {
            _ if self == to || *to == EgressSource::Host => return Ok(()),
            EgressSource::Host => return Ok(()),
            EgressSource::Own => "its own egress addresses".to_owned(),
            EgressSource::Set(name) => format!("the egress set {name}"),
        };
        Err(Rejection::setting(format!(
            "The project uses {uses}, which firewalls may depend on. To switch anyway, set `replace`"
        )))
    }
}

/// An operator's command. Each results in `Done`, and is safe to repeat.
///
/// Every Raft group has a copy of the assignments. `Assign` goes to the groups in ascending order
/// and `Release` in descending order, so group 0 knows every address that any group uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EgressCommand {
    /// Of no project. All or none. `SettingInvalid`, `EgressAddressTaken`.
    Assign { owner: EgressOwner, addresses: Vec<Ipv4Addr> },
    /// Of no project. Ignores addresses that are not assigned. `SettingInvalid`.
    Release { addresses: Vec<Ipv4Addr> },
    /// Sets the project's source. Changing between `Own` and a set, or between sets, needs
    /// `replace`. `ProjectMissing`, `SettingInvalid`, `EgressSetMissing`.
    SetSource { source: EgressSource, replace: bool },
    /// Replaces the project's destination rules. `ProjectMissing`, `SettingInvalid`.
    SetRules { rules: EgressRules },
    /// Of no project, and for group 0. Raises `EgressPlan::verify_round`.
    Verify,
    /// Of no project. Replaces the moves if its version is higher, and otherwise does nothing.
    /// Needs cluster version 3. `SettingInvalid`.
    SetMoves(AddressMoves),
}

/// What one group requires of one runner. It comes with the runner's lease.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EgressPlan {
    /// At least 1. Grows with every change of any runner's plan.
    pub revision: u64,
    /// The assigned addresses that this runner is the holder of, and its declared external
    /// addresses that are assigned; ascending. Only the plan of group 0 counts.
    pub holds: Vec<Ipv4Addr>,
    /// When it grows, the machine verifies its addresses. Only the plan of group 0 counts.
    pub verify_round: u64,
    /// By project number. Any other project uses the host's address, without rules.
    pub projects: BTreeMap<u64, ProjectPlan>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectPlan {
    pub id: ProjectId,
    /// Public addresses, ascending. The project uses the first that is ready on this machine, and
    /// cannot connect if none is. `None`: it uses the host's address.
    pub addresses: Option<Vec<Ipv4Addr>>,
    pub rules: EgressRules,
}

/// Rejects an address that no connection can come from: `SettingInvalid`.
pub fn check_address(address: Ipv4Addr) -> Result<(), Rejection> {
    let is_reserved = matches!(address.octets()[0], 0 | 224..);
    if is_reserved || address.is_loopback() || address.is_link_local() {
        return Err(Rejection::setting(format!(
            "{address} cannot be an egress address. Use the IPv4 address that destinations see"
        )));
    }
    Ok(())
}

/// Rejects: `SettingInvalid`.
pub fn check_set_name(name: &str) -> Result<(), Rejection> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=EGRESS_SET_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(Rejection::setting(format!(
        "The name of an egress set has 1 to {EGRESS_SET_NAME_BYTES_MAX} letters, digits, hyphens, \
         underscores and dots"
    )))
}
