//! Reads of the tasks that wait because their arguments do not fit their function.

use bessemer_model::{CodeId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::number_at;
use crate::task::unfit;

/// Up to `count` of them, the oldest first. A task is omitted while a worker tries it again.
pub fn tasks(view: &dyn KvRead, code: CodeId, count: usize) -> Result<Vec<TaskId>, Fault> {
    let (prefix, mut ids) = (unfit::prefix(code), Vec::new());
    each(view, Table::Index, &prefix, &Page::first(count), &mut |key, _| {
        ids.push(number_at(key, prefix.len()).map(TaskId));
    })?;
    ids.into_iter().collect()
}
