//! Submit a webhook request as a task: its body is the payload, and its headers are kept with it.
//!
//! Not here: which headers a worker may see; the API removes credentials before it proposes.

use bessemer_model::limits::WEBHOOK_HEADERS_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::{Headers, NewTask, Variables};
use bessemer_model::{ClusterVersion, ProjectId, TaskId, WorkOutcome};

use crate::apply::work::{check_text, submitted};
use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::state::State;
use crate::tables::lineage::Child;
use crate::task::input::Addendum;
use crate::task::life::begin;
use crate::task::submit::{check_options, check_room, fresh};
use crate::task::{children, unique};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: NewTask,
    headers: &Headers,
    env: &Variables,
) -> Result<WorkOutcome, Refusal> {
    let addendum = Addendum::new(headers, env, &[]);
    let project = check(state, project, &task, addendum.len())?;
    let id = change(state, project, task, addendum)?;
    Ok(submitted(vec![id]))
}

/// Returns the project's number.
fn check(
    state: &State,
    project: &ProjectId,
    task: &NewTask,
    header_bytes: usize,
) -> Result<u64, Refusal> {
    let project = state.project(project)?;
    let quota = state.quota(&project);
    check_text(Named::WebhookBody, task.payload.len(), quota.webhook_bytes_max as usize)?;
    check_text(Named::Headers, header_bytes, WEBHOOK_HEADERS_BYTES_MAX)?;
    check_options(state, task, &quota)?;
    unique::check_absent(task)?;
    let may_wait = task.options.accepts_unknown && state.is_at_least(ClusterVersion::V6);
    unknown::check_one(state, &project, &task.code, may_wait)?;
    restriction::check_tasks(state, project.row.number, [task])?;
    super::submit::check_function_room(state, project.row.number, [&task.code])?;
    check_room(state, project.row.number, 1, (task.payload.len() + header_bytes) as u64)?;
    Ok(project.row.number)
}

fn change(
    state: &mut State,
    project: u64,
    mut task: NewTask,
    addendum: Addendum,
) -> Result<TaskId, Fault> {
    let mut code = unknown::open(state, project, &task.code)?;
    children::inherit_key(state, &mut task.options.inherited_key)?;
    let mut new = addendum.attach(fresh(state, &code, task)?);
    children::adopt(state, &mut new.flow)?;
    let id = begin(state, &mut code, new)?;
    state.save_code(&code)?;
    children::created(state, [Child::Task(id)])?;
    Ok(id)
}
