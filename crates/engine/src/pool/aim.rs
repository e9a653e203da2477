//! The aim of a pool: its tasks begin soon. Each is looked at once: when it runs, or when its time is over.
//!
//! A task that its own project, code or key, or a pause of the cluster, keeps from beginning when its time is
//! over counts neither way.

use bessemer_model::{Effect, PoolName, TaskId};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::pool::PoolRow;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::task::keys;

/// A task is in line, for the first time.
pub(crate) fn watch(state: &mut State, id: TaskId, row: &mut TaskRow) -> Result<(), Fault> {
    let pool = state.find_pool(&row.pool)?;
    if let Some(within) = pool.and_then(|pool| pool.aim_for(row.project)) {
        let due = state.now().after(within);
        state.insert_timer(&Timer::Start { due, task: id }, Vec::new());
        row.start_by = Some(due);
    }
    Ok(())
}

/// It runs.
pub(crate) fn begun(state: &mut State, id: TaskId, row: &mut TaskRow) -> Result<(), Fault> {
    if forget(state, id, row) {
        count(state, &row.pool, |pool| pool.punctual += 1)?;
    }
    Ok(())
}

/// Nobody looks any more; gives whether somebody did.
pub(crate) fn forget(state: &mut State, id: TaskId, row: &mut TaskRow) -> bool {
    let due = row.start_by.take();
    if let Some(due) = due {
        state.remove_timer(&Timer::Start { due, task: id });
    }
    due.is_some()
}

/// It does not run, and its time is over.
pub(crate) fn come_due(state: &mut State, id: TaskId) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a task to begin is missing", id.0.to_be_bytes());
    let mut row = state.find_task(id)?.ok_or_else(missing)?;
    forget(state, id, &mut row);
    state.save_task(id, row.clone());
    let code = state.code_of(&row)?;
    let is_kept = row.attempts.is_empty()
        && (state.core.cluster.tasks_paused
            || !code.row.may_begin()
            || !keys::may_start(state, &code, &row)?
            || !state.work_usage(row.project)?.has_room());
    if !is_kept {
        count(state, &row.pool, |pool| pool.late += 1)?;
        state.effects.add(Effect::StartLate { pool: row.pool, task: id });
    }
    Ok(())
}

fn count(state: &mut State, pool: &PoolName, add: impl FnOnce(&mut PoolRow)) -> Result<(), Fault> {
    if let Some(mut row) = state.find_pool(pool)? {
        add(&mut row);
        state.save_pool(pool, &row);
    }
    Ok(())
}
