//! Lookups of a reference's row, and of the storage that a project's references use.

use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::tables::read;
use crate::tables::reference::{self as keys, ReferenceRow, ReferenceUsage};

pub(crate) fn stored(view: &dyn KvRead, project: u64, name: &str) -> Result<ReferenceRow, Fault> {
    Ok(read(view, Table::Row, &keys::key(project, name), ReferenceRow::decode)?.unwrap_or_default())
}

pub fn usage(view: &dyn KvRead, project: u64) -> Result<ReferenceUsage, Fault> {
    let row = read(view, Table::Row, &keys::usage_key(project), ReferenceUsage::decode)?;
    Ok(row.unwrap_or_default())
}
