//! Lose: nobody hears a runner any more. Its tasks wait for another; what it says of them counts no more.
//!
//! An attempt with a grace (`grace.rs`) stays with its lost runner, which may still report on it.
//!
//! Not here: when that is certain. Whoever asks has waited until the runner has stopped them by itself.

use std::collections::BTreeMap;

use bessemer_model::limits::{RUNNER_AGE, RUNNER_SHARED_TASKS_MAX, RUNNER_SLOTS_MAX};
use bessemer_model::work::worker::WORKER_AGE;
use bessemer_model::work::{Capabilities, LostReason};
use bessemer_model::{ClusterVersion, CodeId, Millis, Outcome, RunnerId, TaskId};
use bessemer_seam::kv::Table;

use crate::apply::work::OpenCode;
use crate::code::delete::forget;
use crate::fault::{Fault, Refusal};
use crate::runner::{grace, slots};
use crate::state::State;
use crate::tables::ahead::Lookahead;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::timer::Timer;
use crate::tables::{end_of, number_at, read, task};
use crate::task::lost::Loss;
use crate::task::{batch, life};

pub(crate) fn apply(state: &mut State, runner: &RunnerId, joins: u64) -> Result<Outcome, Refusal> {
    if let Some(row) = check(state, runner, joins)?.filter(|row| !row.lost) {
        expire(state, runner, row, Millis::ZERO)?;
    }
    Ok(tell())
}

pub(crate) fn end_grace(
    state: &mut State,
    runner: &RunnerId,
    joins: u64,
    grace: Millis,
) -> Result<Outcome, Refusal> {
    if let Some(row) = check(state, runner, joins)?.filter(|row| row.grace.is_some()) {
        expire(state, runner, row, grace)?;
    }
    Ok(tell())
}

/// `None`: it was heard of since.
fn check(state: &State, runner: &RunnerId, joins: u64) -> Result<Option<RunnerRow>, Refusal> {
    Ok(state.find_runner(runner)?.filter(|row| row.joins == joins))
}

/// The runner has been silent for `overdue` beyond its lease.
fn expire(
    state: &mut State,
    runner: &RunnerId,
    row: RunnerRow,
    overdue: Millis,
) -> Result<(), Fault> {
    let row = lose_tasks(state, runner, row, LostReason::LeaseExpired, overdue)?;
    let is_departing = row.capabilities.as_ref().is_some_and(Capabilities::is_departing);
    // An operator's drain must apply to the next start.
    if !row.is_present() && ((is_departing && !row.drained) || row.worker().is_some()) {
        depart(state, runner, &row);
    }
    Ok(())
}

/// Loses all attempts, whatever their graces. Gives the runner as it is then.
pub(crate) fn change(
    state: &mut State,
    runner: &RunnerId,
    row: RunnerRow,
    reason: LostReason,
) -> Result<RunnerRow, Fault> {
    lose_tasks(state, runner, row, reason, Millis(u64::MAX))
}

/// Loses the attempts whose grace is at most `overdue`.
fn lose_tasks(
    state: &mut State,
    runner: &RunnerId,
    mut row: RunnerRow,
    reason: LostReason,
    overdue: Millis,
) -> Result<RunnerRow, Fault> {
    let reason = if row.is_stopping() { LostReason::PlannedStop } else { reason };
    let held = task::held(runner);
    let limit = (RUNNER_SLOTS_MAX + RUNNER_SHARED_TASKS_MAX) as usize;
    let tasks = state.rows.list(Table::Index, &held, &end_of(&held), limit)?;
    let counted = row.used() + row.shared.extra_tasks();
    assert_eq!(tasks.len(), counted as usize, "each slot that is used has a task");
    let find = |state: &State, key: &[u8]| {
        let id = TaskId(number_at(key, held.len())?);
        let missing = || Fault::corrupt("a runner has a task that is missing", key);
        state.find_task(id)?.map(|task| (id, task)).ok_or_else(missing)
    };
    let rows = tasks.iter().map(|(key, _)| find(state, key)).collect::<Result<Vec<_>, _>>()?;
    let graces = grace::of_each(&row, rows.iter().map(|(_, task)| task));
    row.grace = graces.iter().copied().filter(|grace| *grace > overdue).min();
    let mut codes: BTreeMap<CodeId, OpenCode> = BTreeMap::new();
    for ((key, _), _) in tasks.iter().zip(graces).filter(|(_, grace)| *grace <= overdue) {
        // The end of one task can change the row of another.
        let (id, task) = find(state, key)?;
        let loss = Loss { reason, may_have_started: grace::may_have_started(&task) };
        slots::release(state, &mut row, &task)?;
        if state.is_at_least(ClusterVersion::V2) {
            // A task that ends may hand over to another code, whose row must not be on loan then.
            let mut code = state.code_of(&task)?;
            let followers = task.followers().to_vec();
            life::lose(state, &mut code, id, task, loss)?;
            state.save_code(&code)?;
            forget(state, &code)?;
            batch::end_followers(state, &followers, |state, code, (_, id), row| {
                life::lose(state, code, id, row, loss)
            })?;
            continue;
        }
        let code = match codes.remove(&task.code) {
            Some(code) => code,
            None => state.code_of(&task)?,
        };
        let code = codes.entry(task.code).or_insert(code);
        life::lose(state, code, id, task, loss)?;
    }
    for code in codes.values() {
        state.save_code(code)?;
        forget(state, code)?;
    }
    let row = RunnerRow { lost: true, ..row };
    state.save_runner(runner, row.clone());
    if row.is_present() {
        return Ok(row);
    }
    let age = if row.worker().is_some() { WORKER_AGE } else { RUNNER_AGE };
    let (due, joins) = (state.now().after(age), row.joins);
    state.insert_timer(&Timer::Runner { due, joins, runner: runner.clone() }, Vec::new());
    Ok(row)
}

/// Removes a lost runner from every list. Its counters stay until its timer fires, so that a
/// delayed command about it cannot match a new runner of the same name.
fn depart(state: &mut State, runner: &RunnerId, row: &RunnerRow) {
    let RunnerRow { incarnation, joins, .. } = *row;
    let ahead = Lookahead { count: row.ahead.count, ..Lookahead::default() };
    let kept = RunnerRow { incarnation, joins, ahead, ..RunnerRow::default() };
    delete(state, runner, row);
    state.rows.put(Table::Row, runner::departed_key(runner), kept.encode());
}

fn delete(state: &mut State, runner: &RunnerId, row: &RunnerRow) {
    state.rows.delete(Table::Row, runner::key(runner));
    if row.worker().is_some() {
        state.rows.delete(Table::Row, runner::functions_key(runner));
    }
}

fn find_departed(state: &State, runner: &RunnerId) -> Result<Option<RunnerRow>, Fault> {
    read(&state.rows, Table::Row, &runner::departed_key(runner), RunnerRow::decode)
}

/// Removes and returns what is kept of a departed runner, whose name is used again.
pub(super) fn take_departed(
    state: &mut State,
    runner: &RunnerId,
) -> Result<Option<RunnerRow>, Fault> {
    let row = find_departed(state, runner)?;
    if row.is_some() {
        state.rows.delete(Table::Row, runner::departed_key(runner));
    }
    Ok(row)
}

/// Its time is over, unless it was heard since.
pub(crate) fn forget_runner(state: &mut State, runner: &RunnerId, joins: u64) -> Result<(), Fault> {
    if let Some(row) = state.find_runner(runner)?.filter(|row| row.lost && row.joins == joins) {
        delete(state, runner, &row);
    } else if find_departed(state, runner)?.is_some_and(|row| row.joins == joins) {
        state.rows.delete(Table::Row, runner::departed_key(runner));
    }
    Ok(())
}

fn tell() -> Outcome {
    Outcome::Done
}
