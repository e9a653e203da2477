//! Lookups of a project's application records.

use bessemer_model::limits::APPLICATIONS_MAX;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::application::{self, ApplicationRow};

pub(crate) fn rows(view: &dyn KvRead, project: u64) -> Result<Vec<ApplicationRow>, Fault> {
    let (prefix, mut rows) = (application::key(project, ""), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(APPLICATIONS_MAX), &mut |_, value| {
        rows.push(ApplicationRow::decode(value));
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}
