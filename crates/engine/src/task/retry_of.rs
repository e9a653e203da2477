//! A retry that a running task, its parent, submits with its own payload and delay.
//!
//! Invariants: a parent has one retry, and never runs again; the retry is delayed until the parent
//! has ended, and only then takes over its unique value, its group and its schedule.

use bessemer_model::work::{NewTask, TaskState};
use bessemer_model::{Rejection, TaskId};

use crate::apply::work::OpenCode;
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::stats::tasks as stats;
use crate::step::journal;
use crate::tables::supersede::Supersession;
use crate::tables::task::{self, TaskRow};
use crate::task::life::{self, Fresh};
use crate::task::{cancel, family, history, unique};

/// The parent that an unfinished task waits for. A successor has a unique value instead.
pub(crate) fn awaited(row: &TaskRow) -> Option<TaskId> {
    row.flow.after.filter(|_| row.flow.unique.is_empty())
}

/// Returns the retry that the parent of `task` already has.
pub(super) fn check(
    state: &State,
    project: &OpenProject,
    code: &OpenCode,
    task: &NewTask,
) -> Result<Option<TaskId>, Refusal> {
    let Some(id) = task.options.retry_of else { return Ok(None) };
    let parent = state.task(project, id)?;
    let differs = |value: &str| !parent.flow.unique.is_empty() && *parent.flow.unique != *value;
    let why = match parent.state {
        _ if parent.code != code.id => "belongs to another code package. Omit retry_of",
        _ if parent.again.is_some() => return Ok(parent.again),
        TaskState::Ended(_) => return Err(Rejection::TaskEnded { task: id }.into()),
        TaskState::Delayed { .. } | TaskState::Waiting => "is not running. Omit retry_of",
        _ if parent.flow.steps.wait.is_some() => {
            return Err(Rejection::TaskSuspending { task: id }.into());
        }
        _ if parent.source.is_some() => "is retried by its queue. Let it fail instead",
        _ if task.options.unique.as_ref().is_some_and(|unique| differs(&unique.value)) => {
            "has another unique value, which its retry inherits. Omit unique"
        }
        _ => return Ok(None),
    };
    Err(Rejection::setting(format!("retry_of names task {id}, which {why}")).into())
}

/// Makes `new` the retry of the checked task `id`. Returns that task, for `record`.
pub(super) fn inherit(state: &State, id: TaskId, new: &mut Fresh) -> Result<TaskRow, Fault> {
    let missing = || Fault::corrupt("a running task is missing", task::key(id));
    let parent = state.find_task(id)?.ok_or_else(missing)?;
    (new.retry, new.original) = (parent.retry.saturating_add(1), parent.original.or(Some(id)));
    (new.retries, new.parent) = (parent.retries_left, parent.parent);
    (new.schedule, new.slot) = (parent.schedule, parent.slot);
    new.trace = new.trace.take().or_else(|| parent.trace.clone());
    (new.flow.after, new.flow.group) = (Some(id), parent.flow.group.clone());
    new.flow.handles_abort = parent.flow.handles_abort;
    new.flow.started_by = parent.flow.started_by;
    // It has no unique value yet, so only its family leads a newer job to it.
    let family = family::passed_on(id, &parent);
    new.flow.supersession = Supersession { family, ..parent.flow.supersession.for_retry() };
    if new.flow.cost.is_default() {
        new.flow.cost = parent.flow.cost.clone();
    }
    new.flow.steps = parent.flow.steps.for_retry();
    if new.flow.key.is_empty() {
        (new.flow.key, new.flow.inherits_key) = (parent.flow.key.clone(), parent.flow.inherits_key);
    }
    for (own, inherited) in
        [(&mut new.label, &parent.label), (&mut new.flow.reference, &parent.flow.reference)]
    {
        if own.is_empty() {
            own.clone_from(inherited);
        }
    }
    Ok(parent)
}

pub(super) fn record(
    state: &mut State,
    (id, mut parent): (TaskId, TaskRow),
    retry: TaskId,
) -> Result<(), Fault> {
    parent.again = Some(retry);
    let project = parent.project;
    state.save_task(id, parent);
    history::link(state, id, retry)?;
    stats::retried(state, project)
}

/// Lets the retry of a task that is ending start, or cancels it with that task. Returns it unless
/// it has ended. The caller saves the code.
pub(super) fn release(
    state: &mut State,
    code: &mut OpenCode,
    parent: &TaskRow,
    is_unique_free: bool,
) -> Result<Option<TaskId>, Fault> {
    let Some(id) = parent.again else { return Ok(None) };
    let Some(mut row) = state.find_task(id)?.filter(|row| row.ended_at.is_none()) else {
        return Ok(None);
    };
    if parent.cancelled {
        family::leave(state, id, &row);
        row.flow.supersession.revoked = parent.flow.supersession.revoked;
        life::finish(state, code, id, row, cancel::ran(""))?;
        return Ok(None);
    }
    if is_unique_free {
        row.flow.unique = parent.flow.unique.clone();
        unique::claim(state, id, &row);
    }
    journal::take_over(state, id, &row)?;
    unique::unblock(state, code, id, row)?;
    Ok(Some(id))
}
