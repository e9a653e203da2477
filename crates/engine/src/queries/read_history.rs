//! Reads how far back each function's task history reaches.

use bessemer_model::{CodeId, CodeName, Millis, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::tables::end_of;
use crate::tables::function_history::{self, Kind, TaskList};
use crate::tables::history::Cursor;

/// A quota counts as cutting a retention short for this long after it evicted a task.
const EVICTION_MEMORY: Millis = Millis::from_secs(3_600);

/// The tasks of a function that ended from cluster version 5.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FunctionHistory {
    pub code: CodeId,
    pub name: CodeName,
    /// Completed and cancelled tasks.
    pub successes: Retained,
    pub failures: Retained,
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
        let retained = |kind| {
            let list @ TaskList { tasks, bytes, age, evicted, .. } = *row.list(kind);
            let (retention, oldest_at) =
                (list.retention(), oldest_at(view, (project, code), kind, &list)?);
            let cut =
                evicted.filter(|(at, age)| now < at.after(EVICTION_MEMORY) && *age < retention);
            let cut_to = cut.map(|(_, age)| age);
            Ok::<_, Fault>(Retained {
                tasks,
                bytes,
                retention,
                is_chosen: age.is_some(),
                oldest_at,
                cut_to,
            })
        };
        let (successes, failures) = (retained(Kind::Successes)?, retained(Kind::Failures)?);
        all.push(FunctionHistory { code, name: row.name, successes, failures });
    }
    Ok(all)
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
