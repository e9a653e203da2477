//! Reads of the attempts that a grace keeps on a runner without a lease.

use bessemer_model::{CodeId, CodeName, Millis, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::runner::grace;
use crate::runner::lookup::with_runners;
use crate::tables::code::{self, CodeRow};
use crate::tables::runner::{self, RunnerRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::{number_at, read};

/// An attempt within its grace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeptTask {
    pub id: TaskId,
    pub code: CodeId,
    pub code_name: CodeName,
    pub key: Box<str>,
    /// The shared limits that it counts towards.
    pub limits: Vec<u64>,
    /// Its length, counted from the end of the lease.
    pub grace: Millis,
}

/// A worker or runner whose lease has expired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostRunner {
    pub id: RunnerId,
    /// Log time of its last join.
    pub joined_at: Option<Millis>,
    /// At least one, by ascending id.
    pub tasks: Vec<KeptTask>,
}

/// The lost workers and runners that keep tasks of the project with this number, by ascending id.
pub fn lost_runners(view: &dyn KvRead, project: u64) -> Result<Vec<LostRunner>, Fault> {
    let mut found = Vec::new();
    for lost in with_runners(view)?.into_iter().filter(|runner| runner.grace.is_some()) {
        let row = read(view, Table::Row, &runner::key(&lost.id), RunnerRow::decode)?;
        if let Some(row) = row.filter(|row| row.tasks.contains_key(&project)) {
            let tasks = kept_tasks(view, &lost.id, &row, project)?;
            let lost = LostRunner { id: lost.id, joined_at: lost.joined_at, tasks };
            found.extend(Some(lost).filter(|lost| !lost.tasks.is_empty()));
        }
    }
    Ok(found)
}

/// The shared limit of a code package that has this name, as in `KeptTask::limits`.
pub fn limit_of(view: &dyn KvRead, id: CodeId, name: &str) -> Result<Option<u64>, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    let mut links = row.into_iter().flat_map(|row| row.policy.links);
    Ok(links.find(|link| *link.name == *name).map(|link| link.limit))
}

/// Whether the worker was lost recently, and holds no tasks any more.
pub fn has_departed(view: &dyn KvRead, worker: &RunnerId) -> Result<bool, Fault> {
    Ok(view.get(Table::Row, &runner::departed_key(worker))?.is_some())
}

fn kept_tasks(
    view: &dyn KvRead,
    id: &RunnerId,
    runner: &RunnerRow,
    project: u64,
) -> Result<Vec<KeptTask>, Fault> {
    let (mut ids, prefix) = (Vec::new(), task::held(id));
    each(view, Table::Index, &prefix, &Page::first(usize::MAX), &mut |key, _| {
        ids.push(number_at(key, prefix.len()).map(TaskId));
    })?;
    let mut rows = Vec::new();
    for id in ids {
        let id = id?;
        let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
        rows.extend(row.filter(|row| row.project == project).map(|row| (id, row)));
    }
    let graces = grace::of_each(runner, rows.iter().map(|(_, row)| row));
    let kept = rows.into_iter().zip(graces).map(|((id, row), grace)| KeptTask {
        id,
        code: row.code,
        code_name: row.code_name,
        key: row.flow.key,
        limits: row.flow.permits,
        grace,
    });
    Ok(kept.collect())
}
