//! What waits for runners, as whoever places tasks sees it: codes with the tasks that could begin, and whose they
//! are.
//!
//! Not here: messages of queues (`read_queues.rs`); who gets a slot (`placement`).

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bessemer_model::work::{Priority, Share};
use bessemer_model::{CodeId, Millis, PoolName, ProjectId, RunnerId, TaskId, smoke};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::read_pools::admits;
use crate::read_smoke::is_smoke;
use crate::read_work::{Page, each, number_of};
use crate::reads::read_turns::Turns;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, garbage, number_at, read};

/// A project among those that compete for slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Competitor {
    pub number: u64,
    /// Its tasks that runners have.
    pub running: u64,
    /// Tasks that may begin beside them; `None` for any number.
    pub room: Option<u64>,
    pub weight: u32,
}

impl Competitor {
    pub(crate) fn new(number: u64, usage: &WorkUsage) -> Competitor {
        let (running, room, weight) = (usage.running, usage.room(), usage.share.weight);
        Competitor { number, running, room, weight }
    }
}

/// What the project may take of the runners, and how many tasks they have now; `None` when it is missing.
pub fn share(view: &dyn KvRead, project: &ProjectId) -> Result<Option<(Share, u64)>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    let WorkUsage { share, running, .. } = usage.unwrap_or_default();
    Ok(Some((share, running)))
}

/// A code of which a task may begin, with the first that wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Startable {
    pub code: CodeId,
    pub project: Competitor,
    /// Tasks that may begin beside those that run; `None` for any number.
    pub room: Option<u64>,
    /// The first of each priority, the higher before the lower, then the older before the younger. None while
    /// its project may begin no more.
    pub tasks: Vec<WaitingTask>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaitingTask {
    pub id: TaskId,
    /// Of its code.
    pub revision: u32,
    pub priority: Priority,
    pub pool: PoolName,
    /// What it declares; 0 for nothing.
    pub memory_mib: u32,
    /// Where keys take turns, the tasks of a priority and pool trade these to express their order.
    pub in_line_since: Millis,
    /// Who had it last, if somebody had.
    pub before: Option<RunnerId>,
    /// The only runner that may take it: set for the tasks of `doctor --smoke`.
    pub runner: Option<RunnerId>,
}

/// The number of the code package's newest revision, if that is warm.
pub fn warm_revision(view: &dyn KvRead, id: CodeId) -> Result<Option<u32>, Fault> {
    let Some(row) = read(view, Table::Row, &code::key(id), CodeRow::decode)? else {
        return Ok(None);
    };
    let key = code::revision_key(id, row.revision);
    let newest = read(view, Table::Row, &key, RevisionRow::decode)?;
    Ok(newest.filter(|newest| newest.settings.warm).map(|_| row.revision))
}

/// The number of the code package's tasks that runners hold.
pub fn running(view: &dyn KvRead, id: CodeId) -> Result<u64, Fault> {
    Ok(read(view, Table::Row, &code::key(id), CodeRow::decode)?.map_or(0, |row| row.running))
}

/// Whether no runner may take tasks of this code, revision, pool and declared memory.
pub type IsBlocked<'a> = &'a dyn Fn(CodeId, u32, &PoolName, u32) -> Result<bool, Fault>;

/// Blocked tasks that are passed over per code, priority and pool.
const BLOCKED_TASKS_MAX: usize = 10_000;

/// Codes of which a task may begin, from `first` on by ascending id, at most `codes_max`, each with up to
/// `tasks_max` of each priority and pool. Tasks of other pools than `pools` are left out, and so are
/// those of a superseded revision for which `is_blocked` holds: they must not hide the tasks behind them.
pub fn startable(
    view: &dyn KvRead,
    first: CodeId,
    codes_max: usize,
    tasks_max: usize,
    pools: &BTreeSet<PoolName>,
    is_blocked: IsBlocked<'_>,
) -> Result<Vec<Startable>, Fault> {
    let mut ids = Vec::new();
    let (from, to) = (code::startable_key(first), end_of(b"A"));
    view.scan(Table::Index, &from, &to, &mut |key, _| {
        if ids.len() == codes_max {
            return ControlFlow::Break(());
        }
        ids.push(number_at(key, 1).map(CodeId));
        ControlFlow::Continue(())
    })?;
    ids.into_iter().map(|id| startable_code(view, id?, tasks_max, pools, is_blocked)).collect()
}

fn startable_code(
    view: &dyn KvRead,
    id: CodeId,
    tasks_max: usize,
    pools: &BTreeSet<PoolName>,
    is_blocked: IsBlocked<'_>,
) -> Result<Startable, Fault> {
    let missing = || Fault::corrupt("a code that may begin is missing", code::key(id));
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?.ok_or_else(missing)?;
    let usage = read(view, Table::Row, &usage::key(row.project), WorkUsage::decode)?;
    let project = Competitor::new(row.project, &usage.unwrap_or_default());
    let is_pinned = row.name.as_str() == smoke::CODE && is_smoke(view, row.project)?;
    // The tasks for busy runners must not hide the others.
    let tasks_max = if is_pinned { BLOCKED_TASKS_MAX } else { tasks_max };
    let waiting = |task: TaskId| {
        let row = read(view, Table::Row, &task::key(task), TaskRow::decode)?.ok_or_else(missing)?;
        let runner = is_pinned.then(|| RunnerId::new(&*row.label));
        let TaskRow { revision, priority, pool, in_line_since, mut attempts, memory_mib, .. } = row;
        let before = attempts.pop().map(|attempt| attempt.holder.runner);
        Ok::<_, Fault>(WaitingTask {
            id: task,
            revision,
            priority,
            pool,
            in_line_since,
            before,
            runner,
            memory_mib,
        })
    };
    let (mut tasks, mut allowed) = (Vec::new(), Vec::new());
    for pool in pools {
        allowed.extend(admits(view, pool, row.project)?.then_some(pool));
    }
    for priority in Priority::ALL.into_iter().rev().filter(|_| project.room != Some(0)) {
        for &pool in &allowed {
            let load = &|task| {
                let task = waiting(task)?;
                let is_passed = task.revision < row.revision
                    && is_blocked(id, task.revision, pool, task.memory_mib)?;
                Ok::<_, Fault>((!is_passed).then_some(task))
            };
            let (line, start) = (task::waiting(id, priority, pool), tasks.len());
            let (mut page, mut passed) = (Page::first(tasks_max), 0);
            // Each further page replaces the tasks that were passed over in the one before.
            while page.count > 0 && passed < BLOCKED_TASKS_MAX {
                let mut keys = Vec::new();
                each(view, Table::Index, &line, &page, &mut |key, _| keys.push(key.to_vec()))?;
                page.after = keys.last().map(|key| key[line.len()..].to_vec());
                page.count = 0;
                for key in keys {
                    match load(TaskId(number_at(&key, line.len())?))? {
                        Some(task) => tasks.push(task),
                        None => page.count += 1,
                    }
                }
                passed += page.count;
            }
            if row.flow.waiting > 0 {
                let turns = Turns { view, code: id, flow: &row.flow, priority, pool, load };
                let unkeyed = tasks.split_off(start);
                tasks.extend(turns.merge(unkeyed, tasks_max, BLOCKED_TASKS_MAX)?);
            }
        }
    }
    // Its tasks wait to be swept.
    let has_ended = view.show(Table::Row, &garbage::project_key(row.project), &mut |_| ())?;
    Ok(Startable { code: id, project, room: if has_ended { Some(0) } else { row.room() }, tasks })
}
