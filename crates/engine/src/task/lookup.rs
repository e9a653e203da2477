//! Lookups of the waiting tasks that could start, which refill and the placer both use.

pub(crate) mod lines;
pub(crate) mod turns;

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::work::{CodeSettings, Priority, Resources, Sharing};
use bessemer_model::{CodeId, Millis, NodeId, PoolName, RunnerId, TaskId, smoke};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::{revision_to_run, settings_of};
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::pool::lookup::admits;
use crate::project::lookup::smoke::is_smoke;
use crate::tables::code::{self, CodeRow};
use crate::tables::prefixes::row;
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{garbage, number_at, read, refill};
use crate::task::lookup::turns::Turns;

/// A project among those that compete for slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Competitor {
    pub number: u64,
    /// Slots that its tasks use.
    pub running: u64,
    /// Further slots that it may use; `None` for any number.
    pub room: Option<u64>,
    pub weight: u32,
}

impl Competitor {
    pub(crate) fn new(number: u64, usage: &WorkUsage) -> Competitor {
        let (running, room, weight) = (usage.slots(), usage.room(), usage.share.weight);
        Competitor { number, running, room, weight }
    }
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
    /// The revision that it would start with.
    pub revision: u32,
    pub priority: Priority,
    pub pool: PoolName,
    /// What it requests.
    pub resources: Resources,
    /// Where keys take turns, the tasks of a priority and pool trade these to express their order.
    pub in_line_since: Millis,
    /// Its own `in_line_since`.
    pub waits_since: Millis,
    /// Set if it has a key.
    pub turn: Option<Turn>,
    /// The runner of its last attempt, if that was lost.
    pub before: Option<RunnerId>,
    /// The only runner that may take it: set for the tasks of `doctor --smoke`.
    pub runner: Option<RunnerId>,
    /// `None` if it runs alone.
    pub sharing: Option<Sharing>,
}

/// A task's place among those with keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    /// The turn of its key.
    pub number: u64,
    /// Tasks of that key and code package that are before it.
    pub behind: usize,
}

impl WaitingTask {
    /// `task` has its code's move applied. `settings` are those of `revision`.
    pub(crate) fn new(
        id: TaskId,
        task: TaskRow,
        revision: u32,
        settings: &CodeSettings,
    ) -> WaitingTask {
        let sharing = Sharing::of(task.project, (task.code, revision), settings, &task.pool);
        let (sharing, program) = (sharing.filter(|_| task.may_share()), &settings.program);
        let TaskRow { priority, pool, in_line_since, mut attempts, resources, .. } = task;
        WaitingTask {
            id,
            revision,
            sharing,
            priority,
            pool,
            in_line_since,
            waits_since: in_line_since,
            turn: None,
            before: attempts.pop().filter(|it| it.lost.is_some()).map(|it| it.holder.runner),
            runner: None,
            resources: if program.has_newer_resources() { program.resources() } else { resources },
        }
    }
}

/// The nodes of the newest `EnableRefill`; `None` before the first.
pub fn unavailable_nodes(view: &dyn KvRead) -> Result<Option<Vec<NodeId>>, Fault> {
    read(view, Table::Row, row::REFILL.bytes(), refill::decode)
}

/// Whether no runner may take tasks of this code, revision, pool and request.
pub type IsBlocked<'a> = &'a dyn Fn(CodeId, u32, &PoolName, &Resources) -> Result<bool, Fault>;

/// Blocked tasks that are passed over per code, priority and pool.
const BLOCKED_TASKS_MAX: usize = 10_000;

/// Refill assigns by it, so its result is part of the rules of cluster version 4.
pub(crate) fn startable_code(
    view: &dyn KvRead,
    (id, row): (CodeId, &CodeRow),
    tasks_max: usize,
    pools: &BTreeSet<PoolName>,
    is_blocked: IsBlocked<'_>,
) -> Result<Startable, Fault> {
    let missing = || Fault::corrupt("a waiting task is missing", code::key(id));
    let apply_move = |task: &mut TaskRow| row.apply_move(task);
    let to_run = |revision| revision_to_run(view, id, row, revision);
    let usage = read(view, Table::Row, &usage::key(row.project), WorkUsage::decode)?;
    let usage = usage.unwrap_or_default();
    let project = Competitor::new(row.project, &usage);
    let revisions = RefCell::new(BTreeMap::new());
    let is_pinned = row.name.as_str() == smoke::CODE && is_smoke(view, row.project)?;
    // The tasks for busy runners must not hide the others.
    let tasks_max = if is_pinned { BLOCKED_TASKS_MAX } else { tasks_max };
    let waiting = |task: TaskId| {
        let mut row =
            read(view, Table::Row, &task::key(task), TaskRow::decode)?.ok_or_else(missing)?;
        apply_move(&mut row);
        let runner = is_pinned.then(|| RunnerId::new(&*row.label));
        let revision = to_run(row.revision)?;
        let mut revisions = revisions.borrow_mut();
        let settings = match revisions.entry(revision) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(settings_of(view, id, revision)?),
        };
        Ok::<_, Fault>(WaitingTask { runner, ..WaitingTask::new(task, row, revision, settings) })
    };
    let (mut tasks, mut allowed) = (Vec::new(), Vec::new());
    for pool in pools {
        allowed.extend(admits(view, pool, row.project)?.then_some(pool));
    }
    for priority in Priority::ALL.into_iter().rev().filter(|_| usage.may_start()) {
        for &pool in &allowed {
            let load = &|task| {
                let task = waiting(task)?;
                let is_passed = task.revision < row.revision
                    && is_blocked(id, task.revision, pool, &task.resources)?;
                Ok::<_, Fault>((!is_passed).then_some(task))
            };
            let (line, start) = (task::waiting(id, priority, pool), tasks.len());
            // The first task of a batch function takes those behind it along.
            let per_line = row.window.map_or(tasks_max, |_| 1);
            let count = if row.fills_until().is_some() { 0 } else { per_line };
            let (mut page, mut passed) = (Page::first(count), 0);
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
                let (flow, links) = (&row.flow, &row.policy.links[..]);
                let turns =
                    Turns { view, code: id, flow, links, priority, pool, per_key: per_line, load };
                let unkeyed = tasks.split_off(start);
                tasks.extend(turns.merge(unkeyed, tasks_max, BLOCKED_TASKS_MAX)?);
            }
        }
    }
    // Its tasks wait to be swept.
    let has_ended = view.show(Table::Row, &garbage::project_key(row.project), &mut |_| ())?;
    Ok(Startable { code: id, project, room: if has_ended { Some(0) } else { row.room() }, tasks })
}
