//! Retry: runs an ended task once more, as a new one. Source: ironworker-v2.md 4.4.
//!
//! Invariant: a pending member or callback of a group is never duplicated.

use bessemer_model::limits::{DELAY_MAX, TASK_RETRIES_MAX};
use bessemer_model::rejection::Timed;
use bessemer_model::work::{TaskState, Unique};
use bessemer_model::{ClusterVersion, Millis, PoolName, ProjectId, Quota, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, check_pool};
use crate::code::defaults;
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::queue::check_time;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::task::life::{Fresh, like, restart};
use crate::task::submit::{check_room, tell};
use crate::task::{backoff, unique};
use crate::task_group::members;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
    pool: Option<PoolName>,
) -> Result<WorkOutcome, Refusal> {
    let (code, row, quota) = check(state, project, task, delay, pool.as_ref())?;
    let new = Fresh { delay, ..next_try(state, &code, (task, &row), pool, &quota)? };
    restriction::check(state, row.project, &new.pool)?;
    let again = change(state, code, task, row, new)?;
    Ok(tell(vec![again]))
}

fn check(
    state: &State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
    pool: Option<&PoolName>,
) -> Result<(OpenCode, TaskRow, Quota), Refusal> {
    let project = state.project(project)?;
    let row = state.task(&project, task)?;
    check_time(Timed::Delay, delay, Millis::ZERO, DELAY_MAX)?;
    pool.map_or(Ok(()), check_pool)?;
    let code = state.code(&project, row.code)?;
    check_room(state, row.project, 1, u64::from(row.payload_bytes))?;
    Ok((code, row, state.quota(&project)))
}

/// The task with the newest revision, whose defaults replace those that it had inherited.
fn next_try(
    state: &State,
    code: &OpenCode,
    (task, row): (TaskId, &TaskRow),
    pool: Option<PoolName>,
    quota: &Quota,
) -> Result<Fresh, Fault> {
    // Its own revision may be forgotten by now.
    let revision = newest(state, code)?;
    let mut new = like(state, task, row)?;
    (new.revision, new.retries) = (code.row.revision, revision.settings.retries);
    new.memory_mib = revision.settings.defaults.memory_mib.unwrap_or(0);
    if let Some(pool) = pool {
        (new.pool, new.flow.inherits_pool) = (pool, false);
    } else if new.flow.inherits_pool {
        new.pool = revision.settings.defaults.pool_for(PoolName::inherited());
    }
    if new.flow.inherits_timeout {
        new.timeout = defaults::timeout(state, &revision, quota.inherited_timeout())?;
    }
    Ok(new)
}

/// The unfinished try that a manual retry must not duplicate. A task without a group, key, unique
/// value or backoff has none: clients of 0.2.0 expect a new task from every retry.
fn unfinished_try(
    state: &State,
    mut id: TaskId,
    row: &TaskRow,
) -> Result<Option<(TaskId, TaskRow)>, Fault> {
    if !state.is_at_least(ClusterVersion::V3) {
        return Ok(None);
    }
    if let Some(id) = members::pending_try(state, row)? {
        return Ok(state.find_task(id)?.map(|found| (id, found)));
    }
    let (original, flow) = (row.original.unwrap_or(id), &row.flow);
    let has_option = flow.group.is_some() || !flow.key.is_empty() || !flow.unique.is_empty();
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(found) = state.find_task(id)? else { break };
        if let Some(again) = found.again {
            id = again;
            continue;
        }
        // `again` may also name the successor of a unique task.
        let is_retry = found.original == Some(original);
        let is_active = found.ended_at.is_none() && !found.cancelled;
        let counts = is_retry && is_active && (has_option || backoff::is_on(state, &found)?);
        return Ok(counts.then_some((id, found)));
    }
    Ok(None)
}

/// Returns the retry, or true with an unfinished task that was left unchanged.
fn change(
    state: &mut State,
    mut code: OpenCode,
    task: TaskId,
    mut row: TaskRow,
    new: Fresh,
) -> Result<(TaskId, bool), Fault> {
    if let Some((id, found)) = unfinished_try(state, task, &row)? {
        let is_waiting_retry = found.retry > 0 && found.attempts.is_empty();
        if is_waiting_retry {
            restart(state, &mut code, id, found, new)?;
            state.save_code(&code)?;
        }
        return Ok((id, !is_waiting_retry));
    }
    // Never with `replace`: an unfinished task of its value has a newer payload.
    let value = Some(row.flow.unique.clone()).filter(|value| !value.is_empty());
    let unique = value.map(|value| Unique { value, ..Unique::default() });
    let (again, existed) = unique::submit(state, &mut code, new, unique.as_ref())?;
    state.save_code(&code)?;
    members::retried(state, &row, again)?;
    if let TaskState::Ended(_) = row.state {
        row.again = Some(again);
        state.save_task(task, &row);
    }
    Ok((again, existed))
}
