//! Checks new tasks, and submits them all or none. Source: ironworker-v2.md 4.2.
//!
//! Invariant: a task runs the revision that its code had when it was made, unless it is
//! moved, or delayed for longer than `DELAY_MAX`.

use std::collections::BTreeMap;

use bessemer_model::limits::{
    CODE_NAME_BYTES_MAX, LABEL_BYTES_MAX, TASKS_COUNT_MAX, WEBHOOK_HEADERS_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::work::reference::NAME_BYTES_MAX;
use bessemer_model::work::{Headers, NewTask, Variables, WayIn};
use bessemer_model::{ClusterVersion, CodeName, ProjectId, Quota, Rejection, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, bounds, check_text, submitted};
use crate::code::defaults::{check_trigger_pool, check_trigger_timeout};
use crate::code::unknown;
use crate::fault::Refusal;
use crate::pool::restriction;
use crate::queue::check_length;
use crate::reference::link;
use crate::state::{OpenProject, State};
use crate::tables::lineage::Child;
use crate::task::children::Starter;
use crate::task::create::{Made, Origin, create};
use crate::task::input::Addendum;
use crate::task::{children, early_id, expiry, keys, latest, once, retry_of, supersede, unique};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    tasks: Vec<NewTask>,
) -> Result<WorkOutcome, Refusal> {
    let project = state.project(project)?;
    let (count, count_max) = (tasks.len() as u64, TASKS_COUNT_MAX as u64);
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what: Counted::Tasks, count, count_max }.into());
    }
    let quota = state.quota(&project);
    tasks.iter().try_for_each(|task| check_task(state, task, &quota))?;
    submit(state, &project, tasks, Addendum::default())
}

/// Submits an HTTP request as a task, which keeps its headers. The API has removed the credentials.
pub(crate) fn apply_webhook(
    state: &mut State,
    project: &ProjectId,
    mut task: NewTask,
    headers: &Headers,
    env: &Variables,
) -> Result<WorkOutcome, Refusal> {
    let (project, addendum) = (state.project(project)?, Addendum::new(headers, env, &[]));
    let quota = state.quota(&project);
    check_text(Named::WebhookBody, task.payload.len(), quota.webhook_bytes_max as usize)?;
    check_text(Named::Headers, addendum.len(), WEBHOOK_HEADERS_BYTES_MAX)?;
    check_options(state, &task, &quota)?;
    check_way_in(state, &task, WayIn::Submit)?;
    task.options.accepts_unknown &= state.is_at_least(ClusterVersion::V6);
    submit(state, &project, vec![task], addendum)
}

/// For tasks whose payloads and options have passed their checks.
fn submit(
    state: &mut State,
    project: &OpenProject,
    mut tasks: Vec<NewTask>,
    addendum: Addendum,
) -> Result<WorkOutcome, Refusal> {
    let (number, starter) = (project.row.number, Starter::of_request(state)?);
    let mut newer = vec![None; tasks.len()];
    if let Some(written_at_us) = starter.written_at_us {
        for (task, newer) in tasks.iter_mut().zip(&mut newer) {
            *newer = latest::take_newer(state, number, task, written_at_us)?;
        }
    }
    let known = check(state, project, &tasks, addendum.len())?;
    let (mut each, mut started) = (Vec::with_capacity(tasks.len()), Vec::new());
    for ((task, known), newer_at_us) in tasks.into_iter().zip(known).zip(newer) {
        let is_child = starter.task.is_some() && task.options.retry_of.is_none();
        let (id, made) = match known {
            Some(id) => {
                early_id::attach(state, task.options.early_id, id)?;
                (id, Made::Merged)
            }
            None => {
                let (starter, addendum) = (starter.clone(), addendum.clone());
                let origin = Origin { starter, addendum, newer_at_us, ..Origin::default() };
                create(state, number, task, origin)?
            }
        };
        started.extend((is_child && made == Made::New).then_some(Child::Task(id)));
        each.push((id, made != Made::New));
    }
    children::created(state, started)?;
    Ok(tell(each))
}

/// Gives for each task the one that its `once`, `supersede` or `retry_of` finds.
fn check(
    state: &State,
    open: &OpenProject,
    tasks: &[NewTask],
    addendum_bytes: usize,
) -> Result<Vec<Option<TaskId>>, Refusal> {
    let (mut known, mut without_code) = (Vec::with_capacity(tasks.len()), Vec::new());
    let (project, mut has_bound) = (open.row.number, false);
    for task in tasks {
        let code = state.named_code(project, &task.code)?;
        has_bound |= code.as_ref().is_some_and(|code| code.row.policy.unfinished_max.is_some());
        if code.is_none() {
            unknown::check_accepted(task)?;
            without_code.push(&task.code);
        }
        known.push(match (once::find(state, project, task)?, code) {
            (None, Some(code)) => retry_of::check(state, open, &code, task)?,
            (found, _) => found,
        });
    }
    unknown::check_names(state, project, without_code)?;
    restriction::check_tasks(state, project, tasks)?;
    let (mut count, mut bytes, mut new) = (0, 0, Vec::new());
    for (task, _) in tasks.iter().zip(&known).filter(|(_, known)| known.is_none()) {
        link::check(state, project, &task.options.reference)?;
        (count, bytes) = (count + 1, bytes + (task.payload.len() + addendum_bytes) as u64);
        // A retry takes the place of the task that submits it.
        new.extend((has_bound && task.options.retry_of.is_none()).then_some(&task.code));
    }
    check_function_room(state, project, new)?;
    check_room(state, project, count, bytes)?;
    Ok(known)
}

/// Whether the project may have so many more tasks, with payloads of so many bytes in all.
pub(crate) fn check_room(
    state: &State,
    project: u64,
    tasks: u64,
    payload_bytes: u64,
) -> Result<(), Refusal> {
    let usage = state.work_usage(project)?;
    let limits = usage.limits();
    let (what, limit) = if usage.tasks + tasks > limits.tasks_max {
        (Quotum::Tasks, limits.tasks_max)
    } else if usage.payload_bytes + payload_bytes > limits.task_bytes_max {
        (Quotum::PayloadBytes, limits.task_bytes_max)
    } else {
        return Ok(());
    };
    Err(Rejection::OverQuota { what, limit }.into())
}

/// Whether the functions may have one more task for each time that `names` has them.
pub(crate) fn check_function_room<'a>(
    state: &State,
    project: u64,
    names: impl IntoIterator<Item = &'a CodeName>,
) -> Result<(), Refusal> {
    let mut counts = BTreeMap::<_, u64>::new();
    names.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
    for (name, count) in counts {
        if let Some(OpenCode { row, .. }) = state.named_code(project, name)?
            && let Some(limit) = row.policy.unfinished_max.filter(|max| row.tasks() + count > *max)
        {
            return Err(Rejection::OverQuota { what: Quotum::FunctionTasks, limit }.into());
        }
    }
    Ok(())
}

pub(crate) fn check_task(state: &State, task: &NewTask, quota: &Quota) -> Result<(), Rejection> {
    bounds(state).check_payload(&task.payload)?;
    check_options(state, task, quota)
}

/// Checks all of a task but its code and payload.
pub(crate) fn check_options(state: &State, task: &NewTask, quota: &Quota) -> Result<(), Rejection> {
    check_trigger_timeout(task.timeout, quota)?;
    bounds(state).check_delay(task.delay)?;
    expiry::check(task)?;
    unique::check(task, bounds(state).delay_max)?;
    supersede::check(task)?;
    check_text(Named::Once, task.options.once.len(), NAME_BYTES_MAX)?;
    task.options.cost.check().map_err(Rejection::setting)?;
    check_trigger_pool(&task.pool)?;
    keys::check(&task.options.key)?;
    keys::check(&task.options.inherited_key)?;
    check_text(Named::Label, task.label.len(), LABEL_BYTES_MAX)
}

/// Refuses the options that have no meaning for a task that is not in a `SubmitTasks`.
///
/// Older releases can propose the options that version 7 has allowed, and reject them as
/// `SettingInvalid`. Replicas must agree on that, so this gate is not in `Command::min_version`.
pub(crate) fn check_way_in(state: &State, task: &NewTask, way: WayIn) -> Result<(), Rejection> {
    way.check(task)?;
    let options = &task.options;
    if !options.reference.is_empty() {
        crate::reference::check_name(&options.reference)?;
    }
    if (options.unique.is_some() || options.has_identity())
        && !state.is_at_least(ClusterVersion::V7)
    {
        return Err(Rejection::setting(
            "Outside a plain submit, unique, once and reference need cluster version 7. Upgrade \
             every node, then run `bessemer cluster upgrade`",
        ));
    }
    Ok(())
}

/// Checks the task of a trigger or a callback, which is created later. Its code need not exist.
pub(crate) fn check_template(
    state: &State,
    project: &OpenProject,
    task: &NewTask,
    way: WayIn,
) -> Result<(), Rejection> {
    check_length(Named::CodeName, task.code.as_str(), CODE_NAME_BYTES_MAX)?;
    check_way_in(state, task, way)?;
    check_options(state, task, &state.quota(project))
}

/// The outcome for these tasks, each with whether it existed before.
pub(crate) fn tell(tasks: Vec<(TaskId, bool)>) -> WorkOutcome {
    let (ids, existed): (Vec<TaskId>, Vec<bool>) = tasks.into_iter().unzip();
    if existed.contains(&true) {
        WorkOutcome::Deduplicated { ids, existed }
    } else {
        submitted(ids)
    }
}
