//! Lookups of an application's history, and of the code packages that it owns.

use bessemer_model::limits::APPLICATION_RESOURCES_MAX;
use bessemer_model::work::application::{OwnedResource, ResourceKind};
use bessemer_model::work::deployment::DEPLOYMENTS_KEPT;
use bessemer_model::{CodeId, CodeName};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::deployment::{self, DeploymentRow, TaskCounts};
use crate::tables::stats::{self, CodeStatsRow};
use crate::tables::{application, read};

/// Oldest first.
pub(crate) fn entries(
    view: &dyn KvRead,
    project: u64,
    name: &str,
) -> Result<Vec<DeploymentRow>, Fault> {
    let (prefix, mut rows) = (deployment::prefix(project, name), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(DEPLOYMENTS_KEPT), &mut |_, value| {
        rows.push(DeploymentRow::decode(value));
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}

/// They need not exist.
pub(crate) fn owned_codes(
    view: &dyn KvRead,
    project: u64,
    name: &str,
) -> Result<Vec<CodeName>, Fault> {
    let (prefix, mut owned) = (application::owners_prefix(project), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(APPLICATION_RESOURCES_MAX), &mut |key, owner| {
        if owner == name.as_bytes() {
            owned.push(application::resource_of(&key[prefix.len()..]));
        }
    })?;
    let owned = owned.into_iter().collect::<Result<Vec<_>, _>>()?;
    let codes = owned.iter().filter(|one| one.kind == ResourceKind::Code);
    Ok(codes.map(|one| CodeName::new(&*one.name)).collect())
}

pub(crate) fn owner(
    view: &dyn KvRead,
    project: u64,
    code: &CodeName,
) -> Result<Option<String>, Fault> {
    let name =
        view.get(Table::Row, &application::owner_key(project, &OwnedResource::code(code)))?;
    Ok(name.map(|name| String::from_utf8_lossy(&name).into()))
}

pub(crate) fn task_counts(
    view: &dyn KvRead,
    project: u64,
    id: CodeId,
) -> Result<TaskCounts, Fault> {
    let row = read(view, Table::Row, &stats::code_key(project, id), CodeStatsRow::decode)?;
    let ended = row.unwrap_or_default().totals.ended;
    Ok(TaskCounts { completed: ended.complete, failed: ended.failed() })
}
