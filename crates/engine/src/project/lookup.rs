//! Lookups of a project by its id.

pub(crate) mod smoke;

use bessemer_model::ProjectId;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::tables::project::{self, ProjectRow};
use crate::tables::read;

pub(crate) fn number_of(view: &dyn KvRead, project: &ProjectId) -> Result<Option<u64>, Fault> {
    let row = read(view, Table::Row, &project::key(project), ProjectRow::decode)?;
    Ok(row.map(|row| row.number))
}

pub(crate) fn find_project(view: &dyn KvRead, id: &ProjectId) -> Result<Option<ProjectRow>, Fault> {
    read(view, Table::Row, &project::key(id), ProjectRow::decode)
}
