//! Lookups of a pool's limits, and of the projects that it admits.

use bessemer_model::work::TaskLimits;
use bessemer_model::{PoolName, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::project::lookup::smoke::is_smoke;
use crate::tables::pool::{self, PoolRow};
use crate::tables::read;

/// The limits per task that are set for a pool.
pub fn limits(view: &dyn KvRead, name: &PoolName) -> Result<TaskLimits, Fault> {
    Ok(read(view, Table::Row, &pool::key(name), PoolRow::decode)?.unwrap_or_default().limits)
}

/// The project that a pool is restricted to.
pub fn project_only(view: &dyn KvRead, name: &PoolName) -> Result<Option<ProjectId>, Fault> {
    Ok(read(view, Table::Row, &pool::key(name), PoolRow::decode)?.and_then(|row| row.project_only))
}

/// Whether a pool may run tasks of the project with this number. An operator's smoke test may use any.
pub fn admits(view: &dyn KvRead, name: &PoolName, project: u64) -> Result<bool, Fault> {
    let Some(only) = project_only(view, name)? else { return Ok(true) };
    Ok(number_of(view, &only)? == Some(project) || is_smoke(view, project)?)
}
