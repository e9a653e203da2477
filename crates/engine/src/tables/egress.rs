//! Egress. `r` → the group's addresses · `m` project number → its settings.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use bessemer_model::egress::{AddressMoves, EgressOwner, EgressRules, EgressSource};
use bessemer_model::{Millis, ProjectId, RunnerId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::egress::{
    put_address, put_moves, put_owner, put_rules, put_source, take_address, take_moves, take_owner,
    take_rules, take_source,
};
use crate::fault::DecodeError;
use crate::tables::number_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;
/// A field of the registry, added by format 3.
const MOVES: u8 = 1;

pub(crate) fn project_key(project: u64) -> Vec<u8> {
    number_key(row::PROJECT_EGRESS, project)
}

/// Missing until the group's first egress command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Registry {
    /// As `EgressPlan::revision`.
    pub revision: u64,
    /// The revision of the last change of an owner. `assigned_revision <= revision`.
    pub assigned_revision: u64,
    pub verify_round: u64,
    /// Each has an owner or a holder.
    pub addresses: BTreeMap<Ipv4Addr, Entry>,
    pub moves: AddressMoves,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Entry {
    pub owner: Option<EgressOwner>,
    /// Outlasts a release, so that no other machine uses the address for its next owner while
    /// this one may still use it for the last.
    pub holder: Option<RunnerId>,
    /// The revision from which the holder's plan lacks the address, because it failed while another
    /// runner offered it, or because it is being handed over.
    pub revoked: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProjectEgress {
    pub id: ProjectId,
    pub source: EgressSource,
    pub rules: EgressRules,
    /// Of the registry, at the last change of this row.
    pub revision: u64,
    /// The row outlasts its project, whose tasks may still be stopping.
    pub deleted_at: Option<Millis>,
}

impl Default for Registry {
    fn default() -> Registry {
        Registry {
            revision: 1,
            assigned_revision: 0,
            verify_round: 0,
            addresses: BTreeMap::new(),
            moves: AddressMoves::default(),
        }
    }
}

impl Entry {
    pub fn is_held_by(&self, runner: &RunnerId) -> bool {
        self.holder.as_ref() == Some(runner) && self.revoked.is_none()
    }
}

impl Registry {
    /// Ascending.
    pub fn addresses_of(&self, owner: &EgressOwner) -> Vec<Ipv4Addr> {
        let owned = self.addresses.iter().filter(|(_, entry)| entry.owner.as_ref() == Some(owner));
        owned.map(|(address, _)| *address).collect()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.revision);
        writer.var(self.assigned_revision);
        writer.var(self.verify_round);
        writer.list(&self.addresses.iter().collect::<Vec<_>>(), |writer, (address, entry)| {
            put_address(writer, address);
            writer.option(entry.owner.as_ref(), put_owner);
            writer.option_text(entry.holder.as_ref().map(RunnerId::as_str));
            writer.option_var(entry.revoked);
        });
        writer.field(MOVES, Some(&self.moves).filter(|moves| moves.version > 0), put_moves);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Registry, DecodeError> {
        let mut reader = Reader::new("egress registry", bytes);
        reader.version(VERSION)?;
        let (revision, assigned_revision) = (reader.var()?, reader.var()?);
        let verify_round = reader.var()?;
        let addresses = reader.list(|reader| {
            let (address, owner) = (take_address(reader)?, reader.option(take_owner)?);
            let holder = reader.option_text()?.map(RunnerId::new);
            Ok((address, Entry { owner, holder, revoked: reader.option_var()? }))
        })?;
        let moves = reader.field(MOVES, take_moves)?;
        if !addresses.is_sorted_by(|first, second| first.0 < second.0)
            || moves.as_ref().is_some_and(|moves| moves.version == 0)
        {
            return Err(reader.malformed());
        }
        reader.end()?;
        let (addresses, moves) = (addresses.into_iter().collect(), moves.unwrap_or_default());
        Ok(Registry { revision, assigned_revision, verify_round, addresses, moves })
    }
}

impl ProjectEgress {
    /// As `ProjectPlan::addresses`.
    pub fn addresses(&self, registry: &Registry) -> Option<Vec<Ipv4Addr>> {
        match self.deleted_at {
            Some(_) => Some(Vec::new()),
            None => self.source.owner(&self.id).map(|owner| registry.addresses_of(&owner)),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.text(self.id.as_str());
        put_source(&mut writer, &self.source);
        put_rules(&mut writer, &self.rules);
        writer.var(self.revision);
        writer.option_var(self.deleted_at.map(|at| at.0));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ProjectEgress, DecodeError> {
        let mut reader = Reader::new("project's egress row", bytes);
        reader.version(VERSION)?;
        let row = ProjectEgress {
            id: ProjectId::new(reader.text()?),
            source: take_source(&mut reader)?,
            rules: take_rules(&mut reader)?,
            revision: reader.var()?,
            deleted_at: reader.option_var()?.map(Millis),
        };
        reader.end()?;
        Ok(row)
    }
}
