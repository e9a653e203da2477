//! Sweep, second half: tasks, codes, schedules and statistics of an ended project.
//!
//! Not here: its queues (`sweep.rs`). A runner that has a task of it finds the task gone, and stops it.

use bessemer_model::limits::{
    LOG_BYTES_MAX, LOG_ROW_BYTES, LOGINS_MAX, POOLS_MAX, REVISIONS_MAX, WORKER_BATCH_MAX,
};
use bessemer_model::work::TaskState;
use bessemer_model::{ClusterVersion, CodeId, Effect, ScheduleId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::delete::{forget, forget_revision};
use crate::code::lookup::revisions_kept;
use crate::code::put::index_standby;
use crate::code::{aliases, limits};
use crate::fault::Fault;
use crate::group::sweep::sweep_prefix;
use crate::runner::slots;
use crate::state::State;
use crate::step::journal;
use crate::stream;
use crate::tables::pool::PoolRow;
use crate::tables::prefixes::{index, row};
use crate::tables::task::TaskRow;
use crate::tables::{
    code, end_of, garbage, login, number_at, number_key, schedule, stats, task, usage,
};
use crate::task::life::{delete_payload, take_out};
use crate::task::{by_message, family, history, log, once, unique};

/// Rows of a task beside those of its log: itself, payload, list, line or holder, runner, timer, code, who
/// needs its revision. And with those of a log that neither begins nor ends with a row.
const TASK_ROWS: usize = 8;
const TASK_ROWS_MAX: usize = TASK_ROWS + LOG_BYTES_MAX / LOG_ROW_BYTES + 1;
/// Rows of a code beside those of its revisions, and of one revision: itself, its package and the timer
/// that ends that.
const CODE_ROWS: usize = 3;
const REVISION_ROWS: usize = 3;
/// Itself, and its places in two lists.
const SCHEDULE_ROWS: usize = 3;

/// Removes rows, at most `left` of them, and takes them off it. Returns whether none are left.
pub(super) fn sweep(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    if !sweep_tasks(state, project, left)?
        || !crate::task_group::retention::sweep(state, project, left)?
        || !crate::reference::retention::sweep(state, project, left)?
        || !sweep_codes(state, project, left)?
        || !crate::limit::sweep(state, project, left)?
        || !sweep_prefix(state, &once::order_prefix(project), left)?
        || !sweep_prefix(state, &once::spent_prefix(project), left)?
        || !sweep_prefix(state, &crate::task::early_id::prefix(project), left)?
        || !sweep_prefix(state, &crate::task::latest::prefix(project), left)?
        || !sweep_prefix(state, &crate::task::owed_hooks::prefix(project), left)?
        || !sweep_schedules(state, project, left)?
        || !sweep_prefix(state, &stats::prefix(project), left)?
        || *left <= LOGINS_MAX as usize + POOLS_MAX as usize
    {
        return Ok(false);
    }
    let prefix = login::prefix(project);
    let logins = state.rows.list(Table::Row, &prefix, &end_of(&prefix), LOGINS_MAX as usize)?;
    *left -= logins.len() + 1;
    for (key, _) in logins {
        state.rows.delete(Table::Row, key);
    }
    *left -= leave_pools(state, project)?;
    history::close(state, project)?;
    state.rows.delete(Table::Row, usage::key(project));
    if state.is_at_least(ClusterVersion::V6) {
        state.rows.delete(Table::Row, crate::tables::rotation::key(project));
    }
    Ok(true)
}

/// Nothing is reserved for it any more. Gives how many pools there were.
fn leave_pools(state: &mut State, project: u64) -> Result<usize, Fault> {
    let pools = state.rows.list(
        Table::Row,
        row::POOL.bytes(),
        &end_of(row::POOL.bytes()),
        POOLS_MAX as usize,
    )?;
    for (key, value) in &pools {
        let mut row = PoolRow::decode(value)?;
        if row.reserved.remove(&project).is_some() {
            state.rows.put(Table::Row, key.clone(), row.encode());
            crate::task::lines::wake_all(state);
        }
    }
    Ok(pools.len())
}

fn sweep_tasks(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let (cursor, prefix) = (garbage::tasks_key(project), number_key(index::PROJECT_TASK, project));
    // What was removed before is not looked at again.
    let from = state.rows.get(Table::Row, &cursor)?.unwrap_or_else(|| prefix.clone());
    let max = *left / TASK_ROWS;
    let listed = state.rows.list(Table::Index, &from, &end_of(&prefix), max)?;
    let indexed_max =
        if state.is_at_least(ClusterVersion::V3) { WORKER_BATCH_MAX as usize } else { 0 };
    let all = listed.len() < max;
    for (key, _) in listed {
        if *left <= TASK_ROWS_MAX + indexed_max + REVISIONS_MAX as usize {
            state.rows.put(Table::Row, cursor, key);
            *left -= 1;
            return Ok(false);
        }
        *left -= remove_task(state, TaskId(!number_at(&key, 9)?))?;
        state.rows.delete(Table::Index, key);
    }
    if all {
        state.rows.delete(Table::Row, cursor);
    }
    Ok(all)
}

/// Removes all rows of a task but that in the list; gives how many that may have been.
fn remove_task(state: &mut State, id: TaskId) -> Result<usize, Fault> {
    let missing = || Fault::corrupt("a listed task is missing", task::key(id));
    let mut row: TaskRow = state.find_task(id)?.ok_or_else(missing)?;
    let mut rows = TASK_ROWS + row.log.rows().count() + row.messages.len();
    rows += history::unlist(state, id, &row)?;
    if row.ended_at.is_none() {
        let mut code = state.code_of(&row)?;
        let held = row.clone();
        rows += usize::from(row.flow.supersession.family.is_some());
        rows += usize::from(row.flow.outcome.is_unfit);
        family::leave(state, id, &row);
        take_out(state, &mut code, id, &mut row)?;
        // Newer tasks are swept first, so no successor is left to start.
        unique::release(state, &mut code, id, &mut row)?;
        rows += usize::from(!row.flow.unique.is_empty());
        state.save_code(&code)?;
        // One that was deleted before goes with its last task.
        rows += forget(state, &code)?;
        if let (Some(holder), TaskState::Assigned | TaskState::Preparing | TaskState::Running) =
            (row.holder(), row.state)
            && !row.is_follower()
        {
            let mut runner = state.find_runner(&holder.runner)?.ok_or_else(missing)?;
            slots::release(state, &mut runner, &held)?;
            state.save_runner(&holder.runner, runner);
            state.effects.add(Effect::RunnerChanged { runner: holder.runner.clone(), task: id });
            // Its slot is free.
            state.effects.add(Effect::TasksWaiting);
        }
    }
    journal::leave(state, id, &row)?;
    stream::life::leave(state, id, &row)?;
    rows += usize::from(row.flow.steps.has_journal) * journal::LEAVE_ROWS;
    rows += usize::from(row.flow.stream_bytes.is_some()) * stream::life::LEAVE_ROWS;
    state.rows.delete(Table::Row, task::key(id));
    delete_payload(state, id, &row);
    by_message::remove(state, id, &row);
    once::forget(state, &row);
    rows += usize::from(once::key_of(&row).is_some());
    if row.result_bytes.is_some() {
        state.rows.delete_once(Table::Body, task::result_key(id));
        rows += 1;
    }
    log::forget(state, id, &mut row);
    Ok(rows)
}

fn sweep_codes(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let prefix = code::names(project);
    loop {
        let first = state.rows.list(Table::Row, &prefix, &end_of(&prefix), 1)?;
        let Some((key, value)) = first.into_iter().next() else { return Ok(true) };
        let id = CodeId(number_at(&value, 0)?);
        let revisions = revisions_kept(&state.rows, id)?;
        let rows = CODE_ROWS + revisions.len() * REVISION_ROWS;
        if rows > *left {
            return Ok(false);
        }
        *left = (*left - rows).saturating_sub(aliases::forget(state, id)?);
        for revision in revisions {
            forget_revision(state, id, revision)?;
        }
        index_standby(state, id, false)?;
        limits::forget(state, id)?;
        state.rows.delete(Table::Index, code::startable_key(id));
        state.rows.delete(Table::Row, code::key(id));
        state.rows.delete(Table::Row, key);
    }
}

fn sweep_schedules(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let prefix = number_key(row::PROJECT_SCHEDULE, project);
    let max = *left / SCHEDULE_ROWS;
    let listed = state.rows.list(Table::Row, &prefix, &end_of(&prefix), max)?;
    for (key, _) in &listed {
        let id = ScheduleId(number_at(key, 9)?);
        // Its timer finds nothing when its time comes.
        state.rows.delete(Table::Row, schedule::key(id));
        state.rows.delete(Table::Index, schedule::unplanned_key(id));
        state.rows.delete(Table::Row, key.clone());
    }
    *left -= listed.len() * SCHEDULE_ROWS;
    Ok(listed.len() < max)
}
