//! The oracle's egress addresses and each project's source.
//!
//! Not here: holders and placement, which the simulator checks on its machines. Neither the
//! addresses nor the projects are bounded.

use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::egress::{EgressOwner, EgressSource, check_address, check_set_name};
use bessemer_model::{EgressCommand, Outcome, ProjectId, Rejection};

use super::{Model, Told};

/// One group's copy of the assignments, and the sources of its projects.
#[derive(Clone, Debug, Default)]
pub struct Egress {
    pub owners: BTreeMap<Ipv4Addr, EgressOwner>,
    pub sources: BTreeMap<ProjectId, EgressSource>,
}

impl Egress {
    /// Whose addresses the project uses; `None` for those of its hosts.
    pub fn owner_for(&self, project: &ProjectId) -> Option<EgressOwner> {
        self.sources.get(project)?.owner(project)
    }

    /// The addresses that the project may use; `None` for those of its hosts.
    pub fn addresses_of(&self, project: &ProjectId) -> Option<BTreeSet<Ipv4Addr>> {
        let owner = self.owner_for(project)?;
        Some(self.owners.iter().filter(|(_, of)| **of == owner).map(|(it, _)| *it).collect())
    }

    /// Applies a command. If it is one of a project, that project exists.
    pub fn apply(&mut self, project: &ProjectId, command: &EgressCommand) -> Result<(), Rejection> {
        match command {
            EgressCommand::Assign { owner, addresses } => {
                if let EgressOwner::Set(name) = owner {
                    check_set_name(name)?;
                }
                for &address in addresses {
                    check_address(address)?;
                    if let Some(other) = self.owners.get(&address).filter(|other| *other != owner) {
                        return Err(Rejection::EgressAddressTaken {
                            address,
                            owner: other.clone(),
                        });
                    }
                }
                self.owners.extend(addresses.iter().map(|address| (*address, owner.clone())));
            }
            EgressCommand::Release { addresses } => {
                self.owners.retain(|address, _| !addresses.contains(address));
            }
            EgressCommand::SetSource { source, replace } => {
                if let EgressSource::Set(set) = source {
                    check_set_name(set)?;
                    if !self.owners.values().any(|owner| *owner == EgressOwner::Set(set.clone())) {
                        return Err(Rejection::EgressSetMissing { set: set.clone() });
                    }
                }
                if let Some(present) = self.sources.get(project).filter(|_| !replace) {
                    present.check_change(source)?;
                }
                self.sources.insert(project.clone(), source.clone());
            }
            EgressCommand::SetRules { rules } => rules.check()?,
            EgressCommand::Verify | EgressCommand::SetMoves(_) => {}
        }
        Ok(())
    }
}

impl Model {
    pub(super) fn egress_command(&mut self, id: &ProjectId, command: &EgressCommand) -> Told {
        let is_of_project =
            matches!(command, EgressCommand::SetSource { .. } | EgressCommand::SetRules { .. });
        if is_of_project && !self.projects.contains_key(id) {
            return Err(Rejection::ProjectMissing { project: id.clone() });
        }
        self.egress.apply(id, command).map(|()| Outcome::Done)
    }
}
