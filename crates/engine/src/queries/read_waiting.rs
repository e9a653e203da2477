//! What waits for runners, as whoever places tasks sees it: codes with the tasks that could begin, and whose they
//! are.
//!
//! Not here: messages of queues (`read_queues.rs`); who gets a slot (`placement`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bessemer_model::limits::RUNNER_POOLS_MAX;
use bessemer_model::work::Share;
use bessemer_model::{CodeId, Millis, PoolName, ProjectId, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queries::read_workers;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, number_at, read};
use crate::task::lookup::startable_code;
pub use crate::task::lookup::{Competitor, IsBlocked, Startable, WaitingTask, unavailable_nodes};

/// What the project may take of the runners, and how many tasks they have now; `None` when it is missing.
pub fn share(view: &dyn KvRead, project: &ProjectId) -> Result<Option<(Share, u64)>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    let WorkUsage { share, running, .. } = usage.unwrap_or_default();
    Ok(Some((share, running)))
}

/// The slots that the project's tasks use, which `Share::running_max` limits.
pub fn slots_used(view: &dyn KvRead, project: &ProjectId) -> Result<u64, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(0) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    Ok(usage.unwrap_or_default().slots())
}

/// The number of the code package's newest revision, if runners keep warm instances of it.
pub fn warm_revision(view: &dyn KvRead, id: CodeId) -> Result<Option<u32>, Fault> {
    let Some(row) = read(view, Table::Row, &code::key(id), CodeRow::decode)? else {
        return Ok(None);
    };
    let key = code::revision_key(id, row.revision);
    let newest = read(view, Table::Row, &key, RevisionRow::decode)?;
    Ok(newest
        .filter(|newest| newest.settings.program.warm && !row.on_workers)
        .map(|_| row.revision))
}

/// Those of `runners` that probably have a warm instance of the code package at log time `now`.
/// None below cluster version 4.
pub fn warm_runners<'a>(
    view: &dyn KvRead,
    id: CodeId,
    runners: impl Iterator<Item = &'a RunnerId>,
    now: Millis,
) -> Result<Vec<RunnerId>, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    let Some(CodeRow { recent, revision, .. }) = row else { return Ok(Vec::new()) };
    let found = Vec::from_iter(runners.filter(|it| recent.has(it, revision, now)).cloned());
    Ok(if found.is_empty() || warm_revision(view, id)?.is_some() { found } else { Vec::new() })
}

/// The number of the code package's tasks that runners hold.
pub fn running(view: &dyn KvRead, id: CodeId) -> Result<u64, Fault> {
    Ok(read(view, Table::Row, &code::key(id), CodeRow::decode)?.map_or(0, |row| row.running))
}

/// Codes of which a task may begin, from `first` on by ascending id, at most `codes_max`, each with up to
/// `tasks_max` of each priority and pool. Tasks of other pools than `pools` are left out, and so are
/// those of a superseded revision for which `is_blocked` holds: they must not hide the tasks behind them.
/// For a function of workers, the pools of its project's free workers replace `pools`.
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
    let (mut found, mut of_workers) = (Vec::new(), BTreeMap::new());
    for id in ids {
        let id = id?;
        let missing = || Fault::corrupt("a code that may begin is missing", code::key(id));
        let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?.ok_or_else(missing)?;
        let pools = match row.on_workers.then(|| of_workers.entry(row.project)) {
            None => pools,
            Some(Entry::Occupied(known)) => &*known.into_mut(),
            Some(Entry::Vacant(new)) => &*new.insert(free_worker_pools(view, row.project)?),
        };
        found.push(match row.on_workers {
            true => {
                // A project chooses its pools, so only those with tasks are searched.
                let mut pools = pools.clone();
                if pools.len() > RUNNER_POOLS_MAX {
                    pools = &pools & &read_workers::waiting_pools(view, id)?;
                }
                startable_code(view, (id, &row), tasks_max, &pools, is_blocked)?
            }
            false => startable_code(view, (id, &row), tasks_max, pools, is_blocked)?,
        });
    }
    Ok(found)
}

fn free_worker_pools(view: &dyn KvRead, project: u64) -> Result<BTreeSet<PoolName>, Fault> {
    let workers = read_workers::of_project(view, project)?.into_iter();
    Ok(workers.filter(|it| it.vacancies() > 0).flat_map(|it| it.pools).collect())
}
