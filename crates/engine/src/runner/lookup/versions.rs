//! Lookups of the versions of a project's workers.

use std::cmp::Reverse;

use bessemer_model::limits::WORKER_VERSIONS_KEPT;
use bessemer_model::work::worker_version::VersionId;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::read;
use crate::tables::worker_version::{self, VersionRow};

pub fn find(view: &dyn KvRead, project: u64, id: &VersionId) -> Result<Option<VersionRow>, Fault> {
    read(view, Table::Row, &worker_version::key(project, id), VersionRow::decode)
}

/// Newest first.
pub fn of_project(view: &dyn KvRead, project: u64) -> Result<Vec<(VersionId, VersionRow)>, Fault> {
    let (prefix, mut found) = (worker_version::prefix(project), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(WORKER_VERSIONS_KEPT), &mut |key, value| {
        let id = str::from_utf8(&key[prefix.len()..]).ok().and_then(VersionId::parse);
        let id = id.ok_or_else(|| Fault::corrupt("a version's id is invalid", key));
        found.push(id.and_then(|id| Ok((id, VersionRow::decode(value)?))));
    })?;
    let mut all = found.into_iter().collect::<Result<Vec<_>, _>>()?;
    all.sort_by_key(|(_, row)| Reverse(row.started_at));
    Ok(all)
}
