//! What waits for runners, as whoever places tasks sees it: codes with the tasks that could begin, and whose they
//! are.
//!
//! Not here: messages of queues (`read_queues.rs`); who gets a slot (`placement`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bessemer_model::limits::RUNNER_POOLS_MAX;
use bessemer_model::work::{Priority, Share};
use bessemer_model::{CodeId, Millis, PoolName, ProjectId, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::list;
use crate::project::lookup::number_of;
use crate::queries::read_workers;
use crate::runner::lookup::RunnerView;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::prefixes::{index, row};
use crate::tables::rotation::{self, FIRST_TURN, round_of};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, limit, number_at, read};
use crate::task::lookup::lines::{OpenList, Search, Taker};
use crate::task::lookup::startable_code;
pub use crate::task::lookup::{
    Competitor, IsBlocked, Startable, Turn, WaitingTask, unavailable_nodes,
};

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

/// Codes of which a task may begin, from `first` on by ascending id, at most `count`.
pub fn startable_codes(
    view: &dyn KvRead,
    first: CodeId,
    count: usize,
) -> Result<Vec<CodeId>, Fault> {
    let keys = list(
        view,
        Table::Index,
        &code::startable_key(first),
        &end_of(index::STARTABLE_CODE.bytes()),
        count,
    )?;
    keys.iter().map(|(key, _)| number_at(key, 1).map(CodeId)).collect()
}

/// The code packages whose tasks are next for some runners.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NextCodes {
    pub codes: BTreeSet<CodeId>,
    /// Further ones have tasks that those runners may be able to take.
    pub has_more: bool,
}

/// For each project, priority and pool, the `depth` code packages whose tasks are next for `runners`,
/// and those that share a limit with them. It needs cluster version 6, and is `None` while the
/// upgrade to that version is indexing the waiting tasks.
pub fn next_codes(
    view: &dyn KvRead,
    runners: &[&RunnerView],
    depth: usize,
) -> Result<Option<NextCodes>, Fault> {
    if view.show(Table::Row, row::LINES_UPGRADE.bytes(), &mut |_| ())? {
        return Ok(None);
    }
    let (mut fleets, mut next) = (BTreeMap::<_, Vec<_>>::new(), NextCodes::default());
    for runner in runners {
        let (id, pools, capabilities) =
            (&runner.id, &runner.pools[..], runner.capabilities.as_ref());
        let fleet = runner.worker().map(|it| it.project);
        fleets.entry(fleet).or_default().push(Taker { id, pools, capabilities });
    }
    for (fleet, takers) in fleets {
        let Some(search) = Search::start(view, fleet)? else { continue };
        for OpenList { mut pages, .. } in search.open_lists(view, &takers, usize::MAX)?.0 {
            let mut heads = Vec::new();
            while heads.len() < depth && !pages.is_empty() {
                heads.extend(pages.read_next(view)?);
            }
            next.has_more |= heads.len() > depth || !pages.is_empty();
            next.codes.extend(heads.iter().take(depth).map(|head| head.code));
        }
    }
    if next.has_more {
        add_rivals(view, &mut next.codes)?;
    }
    Ok(Some(next))
}

/// Under a shared limit, it can be the turn of a function whose tasks are the youngest.
fn add_rivals(view: &dyn KvRead, codes: &mut BTreeSet<CodeId>) -> Result<(), Fault> {
    let mut limits = BTreeSet::new();
    for id in codes.iter() {
        limits.extend(code_row(view, *id)?.policy.links.iter().map(|link| link.limit));
    }
    for number in limits {
        for id in limit::get(view, number)?.functions {
            let is_startable = view.show(Table::Index, &code::startable_key(id), &mut |_| ())?;
            codes.extend(is_startable.then_some(id));
        }
    }
    Ok(())
}

fn code_row(view: &dyn KvRead, id: CodeId) -> Result<CodeRow, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a code that may begin is missing", code::key(id)))
}

/// A waiting task, or a message that could become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contender {
    pub id: TaskId,
    pub code: CodeId,
    pub since: Millis,
    /// Set if it has a key.
    pub turn: Option<Turn>,
}

/// Gives the tasks of one project, priority and pool ages that ascend in the order in which they are
/// to start, from cluster version 6. The first is the one that refill would start. The order of the
/// others is an estimate, because each start gives out a new turn.
pub fn in_turns(
    view: &dyn KvRead,
    (project, priority, pool): (u64, Priority, &PoolName),
    mut tasks: Vec<Contender>,
) -> Result<BTreeMap<TaskId, Millis>, Fault> {
    let rotation = rotation::get(view, project)?;
    let place = |Turn { number, behind }: Turn| {
        (round_of(number).max(rotation.round) + behind as u64, behind, number)
    };
    tasks.sort_by_key(|task| (task.turn.map(place).ok_or(task.since), task.id));
    let (mut keyed, mut plain): (VecDeque<Contender>, VecDeque<Contender>) =
        tasks.into_iter().partition(|task| task.turn.is_some());
    if let Some(first) = keyed.front_mut().and_then(|task| task.turn.as_mut()) {
        first.number = rotation.against_unkeyed(first.number);
    }
    // The turn of each code package's tasks without a key.
    let mut turns = BTreeMap::new();
    for code in BTreeSet::from_iter(plain.iter().map(|task| task.code)) {
        let row = read(view, Table::Row, &code::key(code), CodeRow::decode)?;
        let number = row.map_or(0, |row| row.flow.unkeyed_turn(priority, pool)).max(FIRST_TURN);
        turns.insert(code, Turn { number, behind: 0 });
    }
    let (mut ages, mut earliest, mut was_keyed) =
        (BTreeMap::new(), Millis::ZERO, rotation.was_keyed);
    while let Some(since) = plain.front().into_iter().chain(keyed.front()).map(|it| it.since).min()
    {
        was_keyed = match (plain.front(), keyed.front()) {
            (Some(plain), Some(keyed)) => {
                let passes = was_keyed
                    && plain.code != keyed.code
                    && (plain.since, plain.id) < (keyed.since, keyed.id);
                keyed.turn.map(place) <= Some(place(turns[&plain.code])) && !passes
            }
            (plain, _) => plain.is_none(),
        };
        let queue = if was_keyed { &mut keyed } else { &mut plain };
        let task = queue.pop_front().expect("it was just compared");
        if !was_keyed {
            turns.entry(task.code).and_modify(|turn| turn.behind += 1);
        }
        ages.insert(task.id, since.max(earliest));
        earliest = since.max(earliest).after(Millis(1));
    }
    Ok(ages)
}

/// These codes, of which a task may begin, each with up to
/// `tasks_max` of each priority and pool. Tasks of other pools than `pools` are left out, and so are
/// those of a superseded revision for which `is_blocked` holds: they must not hide the tasks behind them.
/// For a function of workers, the pools of its project's free workers replace `pools`.
pub fn startable(
    view: &dyn KvRead,
    ids: &[CodeId],
    tasks_max: usize,
    pools: &BTreeSet<PoolName>,
    is_blocked: IsBlocked<'_>,
) -> Result<Vec<Startable>, Fault> {
    let (mut found, mut of_workers) = (Vec::new(), BTreeMap::new());
    for &id in ids {
        let row = code_row(view, id)?;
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
