//! Retry: runs an ended task once more, as a new one. Source: ironworker-v2.md 4.4.

use bessemer_model::limits::DELAY_MAX;
use bessemer_model::rejection::Timed;
use bessemer_model::work::{TaskState, Unique};
use bessemer_model::{Millis, PoolName, ProjectId, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, check_pool};
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::queue::check_time;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::task::life::{Fresh, like};
use crate::task::submit::{check_room, tell};
use crate::task::unique;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
    pool: Option<PoolName>,
) -> Result<WorkOutcome, Refusal> {
    let (code, row) = check(state, project, task, delay, pool.as_ref())?;
    let again = change(state, code, task, row, delay, pool)?;
    Ok(tell(vec![again]))
}

fn check(
    state: &State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
    pool: Option<&PoolName>,
) -> Result<(OpenCode, TaskRow), Refusal> {
    let project = state.project(project)?;
    let row = state.task(&project, task)?;
    check_time(Timed::Delay, delay, Millis::ZERO, DELAY_MAX)?;
    pool.map_or(Ok(()), check_pool)?;
    let code = state.code(&project, row.code)?;
    check_room(state, row.project, 1, u64::from(row.payload_bytes))?;
    Ok((code, row))
}

fn change(
    state: &mut State,
    mut code: OpenCode,
    task: TaskId,
    mut row: TaskRow,
    delay: Millis,
    pool: Option<PoolName>,
) -> Result<(TaskId, bool), Fault> {
    // Its own revision may be forgotten by now.
    let settings = newest(state, &code)?.settings;
    let (revision, retries) = (code.row.revision, settings.retries);
    let pool = pool.unwrap_or_else(|| row.pool.clone());
    let memory_mib = settings.defaults.memory_mib.unwrap_or(0);
    let new = Fresh { pool, delay, revision, memory_mib, retries, ..like(state, task, &row)? };
    // Never with `replace`: an unfinished task of its value has a newer payload.
    let value = Some(row.flow.unique.clone()).filter(|value| !value.is_empty());
    let unique = value.map(|value| Unique { value, ..Unique::default() });
    let (again, existed) = unique::submit(state, &mut code, new, unique.as_ref())?;
    state.save_code(&code)?;
    crate::task_group::members::retried(state, &row, again)?;
    if let TaskState::Ended(_) = row.state {
        row.again = Some(again);
        state.save_task(task, &row);
    }
    Ok((again, existed))
}
