//! Changes a project's source and its destination rules.
//!
//! Invariant: a project has a row only while it has a setting, or had one when it was deleted.

use bessemer_model::egress::{EgressOwner, EgressRules, EgressSource, check_set_name};
use bessemer_model::limits::{EGRESS_DELETED_AGE, EGRESS_PROJECTS_MAX};
use bessemer_model::{ProjectId, Rejection};
use bessemer_seam::kv::Table;

use crate::egress::lookup::{read_project, read_projects, read_registry};
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::egress::{ProjectEgress, Registry, project_key};

pub(super) fn set_source(
    state: &mut State,
    registry: &Registry,
    project: &ProjectId,
    source: EgressSource,
    replace: bool,
) -> Result<(), Refusal> {
    let (number, row) = open(state, project)?;
    if let EgressSource::Set(set) = &source {
        check_set_name(set)?;
        if registry.addresses_of(&EgressOwner::Set(set.clone())).is_empty() {
            return Err(Rejection::EgressSetMissing { set: set.clone() }.into());
        }
    }
    if !replace {
        row.source.check_change(&source)?;
    }
    store(state, registry, number, ProjectEgress { source, ..row })
}

pub(super) fn set_rules(
    state: &mut State,
    registry: &Registry,
    project: &ProjectId,
    rules: EgressRules,
) -> Result<(), Refusal> {
    let (number, row) = open(state, project)?;
    rules.check()?;
    store(state, registry, number, ProjectEgress { rules, ..row })
}

/// Blocks what still runs of a deleted project. Its addresses stay assigned until an operator
/// releases them, since firewalls may still admit them.
pub(crate) fn block_deleted(state: &mut State, project: u64) -> Result<(), Fault> {
    let Some(row) = read_project(&state.rows, project)? else { return Ok(()) };
    let mut registry = read_registry(&state.rows)?;
    registry.revision += 1;
    let row = ProjectEgress { revision: registry.revision, deleted_at: Some(state.now()), ..row };
    state.rows.put(Table::Row, project_key(project), row.encode());
    super::save(state, &registry);
    Ok(())
}

fn open(state: &State, project: &ProjectId) -> Result<(u64, ProjectEgress), Refusal> {
    let number = state.project(project)?.row.number;
    let row = read_project(&state.rows, number)?.unwrap_or_else(|| ProjectEgress {
        id: project.clone(),
        source: EgressSource::Host,
        rules: EgressRules::default(),
        revision: 0,
        deleted_at: None,
    });
    Ok((number, row))
}

/// Also removes the rows of projects that were deleted long ago.
fn store(
    state: &mut State,
    registry: &Registry,
    number: u64,
    row: ProjectEgress,
) -> Result<(), Refusal> {
    let is_old = |row: &ProjectEgress| {
        row.deleted_at.is_some_and(|at| at.after(EGRESS_DELETED_AGE) <= state.now())
    };
    let (old, kept): (Vec<_>, Vec<_>) =
        read_projects(&state.rows)?.into_iter().partition(|(_, row)| is_old(row));
    let known = kept.iter().find(|(known, _)| *known == number).map(|(_, row)| row);
    let is_empty = row.source == EgressSource::Host && row.rules.is_empty();
    if !is_empty && known.is_none() && kept.len() >= EGRESS_PROJECTS_MAX {
        let why = format!("At most {EGRESS_PROJECTS_MAX} projects can have egress settings");
        return Err(Rejection::setting(why).into());
    }
    for (number, _) in old {
        state.rows.delete(Table::Row, project_key(number));
    }
    if is_empty && known.is_some() {
        state.rows.delete(Table::Row, project_key(number));
    } else if !is_empty && known != Some(&row) {
        let row = ProjectEgress { revision: registry.revision, ..row };
        state.rows.put(Table::Row, project_key(number), row.encode());
    }
    Ok(())
}
