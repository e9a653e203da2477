//! Reads how far back each function's task history reaches, and how large a project's is.

use bessemer_model::{CodeId, CodeName, Millis, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::tables::function_history::{self, FunctionRow, Kind, TaskList};
use crate::tables::history::Cursor;
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, read};

/// A quota counts as cutting a retention short for this long after it evicted a task.
const EVICTION_MEMORY: Millis = Millis::from_secs(3_600);
/// The same for an unresolved failure, which somebody may have to look for elsewhere.
const FAILURE_EVICTION_MEMORY: Millis = Millis::from_secs(86_400);

/// The finished jobs of a function, each with all its tries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FunctionHistory {
    pub code: CodeId,
    pub name: CodeName,
    /// The jobs whose last try has completed or was cancelled.
    pub successes: Retained,
    pub failures: Retained,
    /// Whether `failures.cut_to` is the age of an unresolved failure.
    pub has_lost_failures: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retained {
    pub tasks: u64,
    pub bytes: u64,
    pub retention: Millis,
    /// Whether `retention` is the function's own.
    pub is_chosen: bool,
    /// When the oldest task ended.
    pub oldest_at: Option<Millis>,
    /// The age of the last task that a quota evicted before its time, if that was recently.
    pub cut_to: Option<Millis>,
}

/// The functions that have such tasks, deleted ones included. At most 2,000, the oldest first.
pub fn by_function(
    view: &dyn KvRead,
    project: &ProjectId,
    now: Millis,
) -> Result<Vec<FunctionHistory>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for (code, row) in function_history::all(view, project)? {
        let retained = |kind| retained(view, (project, code), (&row, kind), now);
        let (successes, mut failures) = (retained(Kind::Successes)?, retained(Kind::Failures)?);
        let has_lost_failures = row.has_jobs && failures.cut_to.is_some();
        let deliveries = retained(Kind::Deliveries)?;
        if failures.tasks == 0 && deliveries.tasks > 0 {
            failures.retention = deliveries.retention;
        }
        failures.tasks += deliveries.tasks;
        failures.bytes += deliveries.bytes;
        failures.oldest_at = failures.oldest_at.into_iter().chain(deliveries.oldest_at).min();
        failures.cut_to = failures.cut_to.or(deliveries.cut_to);
        all.push(FunctionHistory { code, name: row.name, successes, failures, has_lost_failures });
    }
    Ok(all)
}

/// What the history of one project holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HistoryLoad {
    /// An estimate of the disk space that `WorkCommand::TrimHistory` can free.
    pub success_bytes: u64,
    /// The `once` values that have outlived their jobs, and their quota.
    pub once_values: u64,
    pub once_values_max: u64,
}

/// All zero if the project is missing.
pub fn load(view: &dyn KvRead, project: &ProjectId) -> Result<HistoryLoad, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(HistoryLoad::default()) };
    let usage =
        read(view, Table::Row, &usage::key(project), WorkUsage::decode)?.unwrap_or_default();
    Ok(HistoryLoad {
        success_bytes: usage.successes().disk_bytes(),
        once_values: usage.jobs.once_values,
        once_values_max: usage.once_values_max(),
    })
}

fn retained(
    view: &dyn KvRead,
    function: (u64, CodeId),
    (row, kind): (&FunctionRow, Kind),
    now: Millis,
) -> Result<Retained, Fault> {
    let (list, retention) = (row.list(kind), row.retention(kind));
    let is_unresolved = row.has_jobs && kind == Kind::Failures;
    let memory = if is_unresolved { FAILURE_EVICTION_MEMORY } else { EVICTION_MEMORY };
    let cut = list.evicted.filter(|(at, age)| now < at.after(memory) && *age < retention);
    Ok(Retained {
        tasks: list.tasks,
        bytes: list.bytes,
        retention,
        is_chosen: list.age.is_some(),
        oldest_at: oldest_at(view, function, kind, list)?,
        cut_to: cut.map(|(_, age)| age),
    })
}

fn oldest_at(
    view: &dyn KvRead,
    (project, code): (u64, CodeId),
    kind: Kind,
    list: &TaskList,
) -> Result<Option<Millis>, Fault> {
    let (from, mut oldest) = (function_history::entry(project, code, kind, list.from), None);
    if list.tasks > 0 {
        view.scan(
            Table::Index,
            &from,
            &end_of(&function_history::list(project, code, kind)),
            &mut |key, _| {
                oldest = Some(Cursor::of(key).map(|at| at.ended_at));
                std::ops::ControlFlow::Break(())
            },
        )?;
    }
    oldest.transpose()
}
