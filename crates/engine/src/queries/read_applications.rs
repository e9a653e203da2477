//! Reads the application records of a project.

use bessemer_model::limits::APPLICATION_RESOURCES_MAX;
use bessemer_model::work::application::{OwnedResource, ResourceKind};
use bessemer_model::{Permission, Permissions, ProjectId, ScopedAction};
use bessemer_seam::kv::{KvRead, Table};

use crate::application::lookup::rows;
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::tables::application;
pub use crate::tables::application::ApplicationRow;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApplicationView {
    pub row: ApplicationRow,
    /// By kind and name.
    pub resources: Vec<OwnedResource>,
}

/// All of them, by name; none if the project is missing. Needs a frozen view.
pub fn list(view: &dyn KvRead, project: &ProjectId) -> Result<Vec<ApplicationView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let empty = |row| ApplicationView { row, resources: Vec::new() };
    let mut all: Vec<_> = rows(view, project)?.into_iter().map(empty).collect();
    let (prefix, mut owned) = (application::owners_prefix(project), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(APPLICATION_RESOURCES_MAX), &mut |key, owner| {
        let place = all.binary_search_by(|one| one.row.name.as_bytes().cmp(owner));
        let place = place.map_err(|_| Fault::corrupt("a resource's owner is missing", key));
        owned.push((place, application::resource_of(&key[prefix.len()..])));
    })?;
    for (place, resource) in owned {
        all[place?].resources.push(resource?);
    }
    all.iter_mut().for_each(|one| one.resources.sort());
    Ok(all)
}

/// `allow`, and a permission for each code package and queue of the applications that it names.
pub(crate) fn expand(
    view: &dyn KvRead,
    project: u64,
    allow: Permissions,
) -> Result<Permissions, Fault> {
    if !allow.iter().any(|one| one.is_application) {
        return Ok(allow);
    }
    let (prefix, mut owned) = (application::owners_prefix(project), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(APPLICATION_RESOURCES_MAX), &mut |key, owner| {
        for one in allow.iter().filter(|one| one.is_application && one.pattern.as_bytes() == owner)
        {
            owned.push((one.action, application::resource_of(&key[prefix.len()..])));
        }
    })?;
    let mut all = allow.to_vec();
    for (action, resource) in owned {
        let OwnedResource { kind, name } = resource?;
        let applies = match action {
            ScopedAction::Post | ScopedAction::Consume => kind == ResourceKind::Queue,
            ScopedAction::Invoke
            | ScopedAction::Deploy
            | ScopedAction::Signal
            | ScopedAction::Erase
            | ScopedAction::ManageFunctions
            | ScopedAction::Limit => kind == ResourceKind::Code,
            ScopedAction::Read | ScopedAction::Manage => {
                matches!(kind, ResourceKind::Code | ResourceKind::Queue)
            }
            ScopedAction::Work | ScopedAction::Reference => false,
        };
        all.extend(applies.then(|| Permission::exactly(action, &name)));
    }
    Ok(all.into())
}
