//! Put pool: whose some of its slots are, how soon its tasks are to begin, what they may take. What runs goes on.
//!
//! Invariant: no more is promised anew than what is left when the largest of several runners is lost.

use std::collections::BTreeMap;

use bessemer_model::limits::{
    POOL_PROJECTS_MAX, POOLS_MAX, START_WITHIN_MAX, START_WITHIN_MIN, TASK_MIB_MAX,
};
use bessemer_model::rejection::{Counted, Quotum, Timed};
use bessemer_model::work::PoolSettings;
use bessemer_model::{Outcome, PoolName, ProjectId, Rejection};
use bessemer_seam::kv::Table;

use crate::apply::work::check_pool;
use crate::fault::{Fault, Refusal};
use crate::pool::standing::own_runners;
use crate::queue::check_time;
use crate::state::State;
use crate::tables::end_of;
use crate::tables::pool::PoolRow;
use crate::tables::prefixes::row;

pub(crate) fn apply(
    state: &mut State,
    pool: &PoolName,
    settings: &PoolSettings,
) -> Result<Outcome, Refusal> {
    let row = check(state, pool, settings)?;
    change(state, pool, &row);
    Ok(tell())
}

/// Gives the row as it is to be.
fn check(state: &mut State, pool: &PoolName, settings: &PoolSettings) -> Result<PoolRow, Refusal> {
    check_pool(pool)?;
    let PoolSettings { reserved, start_within, limits, project_only } = settings;
    let (count, count_max) = (reserved.len() as u64, POOL_PROJECTS_MAX as u64);
    if count > count_max {
        let what = Counted::PoolProjects;
        return Err(Rejection::CountOutOfRange { what, count, count_max }.into());
    }
    if let Some(within) = start_within {
        check_time(Timed::StartWithin, *within, START_WITHIN_MIN, START_WITHIN_MAX)?;
    }
    check_mib(Counted::MemoryMib, limits.memory_mib)?;
    check_mib(Counted::DiskMib, limits.disk_mib)?;
    let known = state.find_pool(pool)?;
    if known.is_none() {
        let max = POOLS_MAX as usize;
        let there = state.rows.list(Table::Row, row::POOL.bytes(), &end_of(row::POOL.bytes()), max);
        if there.map_err(Fault::from)?.len() == max {
            return Err(Rejection::OverQuota { what: Quotum::Pools, limit: POOLS_MAX }.into());
        }
    }
    let project_only = project_only.clone().or_else(|| known.as_ref()?.project_only.clone());
    let project_only = project_only.filter(|project| !project.as_str().is_empty());
    if let Some(only) = &project_only
        && reserved.iter().any(|one| one.slots > 0 && one.project != *only)
    {
        let why = format!("A pool that is restricted to {only} cannot reserve slots for others");
        return Err(Rejection::setting(why).into());
    }
    let mut projects: BTreeMap<u64, (ProjectId, u32)> = BTreeMap::new();
    for one in reserved.iter().filter(|one| one.slots > 0) {
        let number = state.project(&one.project)?.row.number;
        projects.insert(number, (one.project.clone(), one.slots));
    }
    let slots = projects.values().map(|(_, slots)| u64::from(*slots)).sum();
    let slots_max = lasting(state, pool)?;
    // What was promised may stay while runners are away: else nothing else could be set meanwhile.
    let promised = known.iter().flat_map(|row| row.reserved.values());
    if slots > slots_max.max(promised.map(|(_, slots)| u64::from(*slots)).sum()) {
        return Err(Rejection::PoolTooSmall { pool: pool.clone(), slots, slots_max }.into());
    }
    let (start_within, limits) = (*start_within, *limits);
    Ok(PoolRow {
        reserved: projects,
        start_within,
        limits,
        project_only,
        ..known.unwrap_or_default()
    })
}

pub(crate) fn check_mib(what: Counted, mib: Option<u32>) -> Result<(), Rejection> {
    let count_max = u64::from(TASK_MIB_MAX);
    let wrong = mib.map(u64::from).filter(|mib| !(what.min()..=count_max).contains(mib));
    wrong.map_or(Ok(()), |count| Err(Rejection::CountOutOfRange { what, count, count_max }))
}

/// Slots that its own runners have, without the largest of several.
fn lasting(state: &State, pool: &PoolName) -> Result<u64, Fault> {
    let slots =
        own_runners(&state.rows, pool)?.into_iter().map(|runner| u64::from(runner.offered()));
    let slots: Vec<u64> = slots.collect();
    let largest = slots.iter().max().filter(|_| slots.len() > 1);
    Ok(slots.iter().sum::<u64>() - largest.unwrap_or(&0))
}

fn change(state: &mut State, pool: &PoolName, row: &PoolRow) {
    state.save_pool(pool, row);
    // What was kept may be anybody's now.
    crate::task::lines::wake_all(state);
}

fn tell() -> Outcome {
    Outcome::Done
}
