//! Reads of what registries are told for a project.
//!
//! Not here: opening what is sealed (`duties`).

use bessemer_model::ProjectId;
use bessemer_model::limits::LOGINS_MAX;
use bessemer_model::work::SealedLogin;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::tables::{login, read};

/// All of a project, by ascending registry; none, where there is no such project.
pub fn logins(view: &dyn KvRead, project: &ProjectId) -> Result<Vec<SealedLogin>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let (prefix, all) = (login::prefix(project), Page::first(LOGINS_MAX as usize));
    let mut logins = Vec::new();
    each(view, Table::Row, &prefix, &all, &mut |_, value| logins.push(login::decode(value)))?;
    Ok(logins.into_iter().collect::<Result<_, _>>()?)
}

/// What the project numbered `project` has for a registry.
pub fn login(
    view: &dyn KvRead,
    project: u64,
    registry: &str,
) -> Result<Option<SealedLogin>, Fault> {
    read(view, Table::Row, &login::key(project, registry), login::decode)
}
