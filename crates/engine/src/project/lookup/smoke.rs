//! Lookups of the temporary projects of `bessemer doctor --smoke`.

use bessemer_model::{ProjectId, smoke};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::project::{self, ProjectRow};

/// Concurrent runs in one group. Further projects count as ordinary until earlier ones are gone.
const PROJECTS_MAX: usize = 64;

/// Ids and numbers, the first to expire first.
pub(crate) fn projects(view: &dyn KvRead) -> Result<Vec<(ProjectId, u64)>, Fault> {
    let (prefix, mut found) = (project::key(&ProjectId::new(smoke::PREFIX)), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(PROJECTS_MAX), &mut |key, value| {
        let id = ProjectId::new(&*String::from_utf8_lossy(&key[1..]));
        if smoke::expiry(&id).is_some() {
            found.push(ProjectRow::decode(value).map(|row| (id, row.number)));
        }
    })?;
    Ok(found.into_iter().collect::<Result<_, _>>()?)
}

/// Whether the project with this number is one of them. It costs a scan.
pub fn is_smoke(view: &dyn KvRead, project: u64) -> Result<bool, Fault> {
    Ok(projects(view)?.iter().any(|(_, number)| *number == project))
}
