//! Pools that are restricted to one project, which cluster version 3 added.
//!
//! Invariant: no attempt is assigned in a pool that is restricted to another project. Requests are
//! refused early as well; tasks that older triggers create wait instead, so that none is lost.

use std::collections::BTreeSet;

use bessemer_model::work::NewTask;
use bessemer_model::{CodeName, PoolName, Rejection};

use crate::code::put::newest;
use crate::fault::Refusal;
use crate::pool::lookup::admits;
use crate::state::State;

pub(crate) fn check(state: &State, project: u64, pool: &PoolName) -> Result<(), Refusal> {
    if admits(&state.rows, pool, project)? {
        return Ok(());
    }
    Err(Rejection::PoolRestricted { pool: pool.clone() }.into())
}

/// `check` for a pool that may be inherited from `code`. The caller refuses a missing code.
pub(crate) fn check_trigger(
    state: &State,
    project: u64,
    code: &CodeName,
    pool: &PoolName,
) -> Result<(), Refusal> {
    if !pool.is_inherited() {
        return check(state, project, pool);
    }
    let Some(code) = state.named_code(project, code)? else { return Ok(()) };
    check(
        state,
        project,
        &newest(state, &code)?.settings.scheduling.defaults.pool_for(pool.clone()),
    )
}

pub(crate) fn check_tasks<'a>(
    state: &State,
    project: u64,
    tasks: impl IntoIterator<Item = &'a NewTask>,
) -> Result<(), Refusal> {
    let triggers: BTreeSet<_> = tasks.into_iter().map(|task| (&task.code, &task.pool)).collect();
    triggers.into_iter().try_for_each(|(code, pool)| check_trigger(state, project, code, pool))
}
