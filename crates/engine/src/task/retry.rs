//! Retry: runs an ended task once more, as a new one. Source: ironworker-v2.md 4.4.
//!
//! Invariant: a pending member or callback of a group is never duplicated, nor is the unfinished
//! try of a run with a journal. From cluster version 6 on, no active try is.

use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::permission::DEFAULT_POOL;
use bessemer_model::work::{TaskState, Unique};
use bessemer_model::{
    ClusterVersion, Millis, PoolName, ProjectId, Quota, Rejection, TaskId, WorkOutcome,
};

use crate::apply::work::{OpenCode, bounds, check_pool};
use crate::code::put::newest;
use crate::code::{defaults, unknown};
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::reference::link;
use crate::state::State;
use crate::stats::failures;
use crate::step::journal::begin_run;
use crate::step::reopen;
use crate::tables::code::Registration;
use crate::tables::journal;
use crate::tables::task::TaskRow;
use crate::task::create::Made;
use crate::task::history;
use crate::task::life::{Fresh, like, restart};
use crate::task::submit::{check_room, tell};
use crate::task::{backoff, edit, supersede, unique};
use crate::task_group::members;

/// The fields of `WorkCommand::RetryTask`.
pub(crate) struct Asked {
    pub delay: Millis,
    pub pool: Option<PoolName>,
    pub keeps_due: bool,
    pub fresh: bool,
    pub payload: Option<Vec<u8>>,
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
    asked: Asked,
) -> Result<WorkOutcome, Refusal> {
    let Asked { mut delay, pool, keeps_due, fresh, payload } = asked;
    let (code, row, quota) = check(state, project, task, delay, pool.as_ref())?;
    if let Some(winner) = supersede::winner(state, &row)? {
        return Ok(tell(vec![(winner, true)]));
    }
    let mut waiting = unfinished_try(state, task, &row)?;
    if let Some(payload) = &payload {
        waiting = waiting.or_else(|| row.ended_at.is_none().then(|| (task, row.clone())));
        edit::check(state, &row, waiting.as_ref(), payload)?;
    }
    if let Some((id, found)) = &waiting {
        let is_stopping = found.cancelled && found.flow.steps.has_journal;
        if is_stopping || (fresh && !is_waiting_retry(found)) {
            return Err(Rejection::RunBusy { task: *id }.into());
        }
    }
    if keeps_due {
        delay = delay.max(until_due(state, waiting.as_ref().map_or(&row, |(_, found)| found)));
    }
    let code = match code {
        Some(code) => code,
        None => {
            // No rejection may follow the creation of a placeholder.
            let inherited = row.flow.inherits_pool.then(|| PoolName::new(DEFAULT_POOL));
            let pool = pool.as_ref().or(inherited.as_ref()).unwrap_or(&row.pool);
            restriction::check(state, row.project, pool)?;
            unknown::open(state, row.project, &row.code_name)?
        }
    };
    let mut new = Fresh { delay, ..next_try(state, &code, (task, &row), pool, &quota)? };
    restriction::check(state, row.project, &new.pool)?;
    if code.row.registration == Registration::Unknown {
        let inherits_priority = row.flow.unregistered.is_some_and(|it| it.inherits_priority);
        unknown::mark(state.now(), &mut new, inherits_priority);
    }
    if let Some(payload) = payload {
        edit::replace_payload(&mut new, payload);
        if let Some((id, found)) = waiting {
            let edited = edit::overwrite(state, id, found, &new)?;
            if !is_waiting_retry(&edited) {
                return Ok(tell(vec![(id, false)]));
            }
            waiting = Some((id, edited));
        }
    }
    let (again, existed) = change(state, code, (task, row.clone()), waiting, new)?;
    if fresh && !existed {
        begin_run(state, again)?;
    } else if !existed {
        reopen::mark(state, (task, &row), again)?;
    }
    Ok(tell(vec![(again, existed)]))
}

fn is_waiting_retry(row: &TaskRow) -> bool {
    row.retry > 0 && row.attempts.is_empty()
}

/// The function is `None` if it is still unknown.
fn check(
    state: &State,
    project: &ProjectId,
    task: TaskId,
    delay: Millis,
    pool: Option<&PoolName>,
) -> Result<(Option<OpenCode>, TaskRow, Quota), Refusal> {
    let project = state.project(project)?;
    let row = state.task(&project, task)?;
    bounds(state).check_delay(delay)?;
    pool.map_or(Ok(()), check_pool)?;
    // The placeholder of an unknown function is deleted with its last unfinished task.
    let code = match row.flow.unregistered {
        Some(_) => {
            let may_wait = state.is_at_least(ClusterVersion::V7);
            unknown::check_one(state, row.project, &row.code_name, may_wait)?;
            state.named_code(row.project, &row.code_name)?
        }
        None => Some(state.code(&project, row.code)?),
    };
    check_room(state, row.project, 1, u64::from(row.payload_bytes))?;
    link::check(state, row.project, &row.flow.reference)?;
    Ok((code, row, state.quota(&project)))
}

/// The task with the newest revision, whose defaults replace those that it had inherited.
pub(crate) fn next_try(
    state: &State,
    code: &OpenCode,
    (task, row): (TaskId, &TaskRow),
    pool: Option<PoolName>,
    quota: &Quota,
) -> Result<Fresh, Fault> {
    // Its own revision may be forgotten by now.
    let revision = newest(state, code)?;
    let mut new = like(state, task, row)?;
    new.flow.steps.has_journal = journal::find(&state.rows, row.run(task))?.is_some();
    (new.revision, new.retries) = (code.row.revision, revision.settings.scheduling.retries());
    new.flow.outcome.requested_retries = 0;
    new.resources = revision.settings.program.resources();
    if let Some(pool) = pool {
        (new.pool, new.flow.inherits_pool) = (pool, false);
    } else if new.flow.inherits_pool {
        new.pool = revision.settings.scheduling.defaults.pool_for(PoolName::inherited());
    }
    if row.flow.unregistered.is_some_and(|it| it.inherits_priority)
        && state.is_at_least(ClusterVersion::V7)
    {
        new.priority = revision.settings.scheduling.priority;
    }
    if new.flow.inherits_timeout {
        new.timeout = defaults::timeout(state, code, &revision, quota.inherited_timeout())?;
    }
    Ok(new)
}

/// The unfinished try that a manual retry must not duplicate. Before cluster version 6, a task without
/// a group, key, unique value, reference, journal, backoff or long delay has none.
fn unfinished_try(
    state: &State,
    mut id: TaskId,
    row: &TaskRow,
) -> Result<Option<(TaskId, TaskRow)>, Fault> {
    let asked = id;
    if !state.is_at_least(ClusterVersion::V3) {
        return Ok(None);
    }
    let journal = journal::find(&state.rows, row.run(id))?;
    if let Some(id) = members::pending_try(state, row)?.or(journal.and_then(|it| it.current)) {
        return Ok(state.find_task(id)?.map(|found| (id, found)));
    }
    let (original, flow) = (row.original.unwrap_or(id), &row.flow);
    let has_option = state.is_at_least(ClusterVersion::V6)
        || flow.group.is_some()
        || journal.is_some()
        || [&flow.key, &flow.unique, &flow.reference].iter().any(|text| !text.is_empty());
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(found) = state.find_task(id)? else { break };
        if let Some(again) = found.again {
            id = again;
            continue;
        }
        // `again` may also name the successor of a unique task.
        let is_try = found.original == Some(original)
            || id == asked && state.is_at_least(ClusterVersion::V6);
        let is_active = found.ended_at.is_none() && !found.cancelled;
        let counts = is_try
            && is_active
            && (has_option || found.flow.is_unpinned || backoff::is_on(state, &found)?);
        return Ok(counts.then_some((id, found)));
    }
    Ok(None)
}

/// Returns the retry, or true with an unfinished task that was left unchanged.
fn change(
    state: &mut State,
    mut code: OpenCode,
    (task, row): (TaskId, TaskRow),
    unfinished: Option<(TaskId, TaskRow)>,
    new: Fresh,
) -> Result<(TaskId, bool), Fault> {
    if let Some((id, found)) = unfinished {
        let is_waiting_retry = is_waiting_retry(&found);
        if is_waiting_retry {
            restart(state, &mut code, id, found, new)?;
            state.save_code(&code)?;
        }
        return Ok((id, !is_waiting_retry));
    }
    // Never with `replace`: an unfinished task of its value has a newer payload.
    let value = Some(row.flow.unique.clone()).filter(|value| !value.is_empty());
    let unique = value.map(|value| Unique { value, ..Unique::default() });
    let (again, made) = unique::submit(state, &mut code, new, unique.as_ref(), false)?;
    let existed = made != Made::New;
    state.save_code(&code)?;
    if !existed {
        link::attach(state, (row.project, &row.flow.reference), again, true)?;
        members::retried(state, &row, again)?;
    }
    if let TaskState::Ended(_) = row.state {
        link_again(state, task, row, again)?;
    } else if !existed {
        history::link(state, task, again)?;
    }
    Ok((again, existed))
}

/// Records that `again` retries a task that has ended, and saves that task.
pub(crate) fn link_again(
    state: &mut State,
    task: TaskId,
    mut row: TaskRow,
    again: TaskId,
) -> Result<(), Fault> {
    failures::retried(state, (task, &row), again)?;
    row.again = Some(again);
    state.save_task(task, row);
    history::link(state, task, again)
}

/// What is left of the task's delay.
pub(crate) fn until_due(state: &State, row: &TaskRow) -> Millis {
    Millis(row.in_line_since.0.saturating_sub(state.now().0))
}
