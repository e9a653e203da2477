//! Submit: makes tasks, all or none. Source: ironworker-v2.md 4.2.
//!
//! Invariant: a task runs the revision that its code had when it was made, unless it is
//! moved, or delayed for longer than `DELAY_MAX`.

use std::collections::BTreeMap;

use bessemer_model::limits::{LABEL_BYTES_MAX, TASKS_COUNT_MAX};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::work::NewTask;
use bessemer_model::work::reference::NAME_BYTES_MAX;
use bessemer_model::{
    ClusterVersion, CodeName, Millis, ProjectId, Quota, Rejection, ScheduleId, TaskId, WorkOutcome,
};

use crate::apply::work::{OpenCode, bounds, check_text, submitted};
use crate::code::defaults::{self, check_trigger_pool, check_trigger_timeout};
use crate::code::put::newest;
use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::reference::link;
use crate::state::State;
use crate::tables::code::Registration;
use crate::tables::lineage::Child;
use crate::tables::supersede::Supersession;
use crate::tables::task_flow::TaskFlow;
use crate::task::life::{Fresh, begin};
use crate::task::{cancel, children, early_id, expiry, keys, once, retry_of, supersede, unique};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    tasks: Vec<NewTask>,
) -> Result<WorkOutcome, Refusal> {
    let (project, known) = check(state, project, &tasks)?;
    let (mut each, mut started) = (Vec::with_capacity(tasks.len()), Vec::new());
    for (task, known) in tasks.into_iter().zip(known) {
        let is_child = state.attempt.is_some() && task.options.retry_of.is_none();
        let early = task.options.early_id;
        let (id, existed) = match known {
            Some(id) => (id, true),
            None => change(state, project, task)?,
        };
        early_id::attach(state, early, id)?;
        started.extend((is_child && !existed).then_some(Child::Task(id)));
        each.push((id, existed));
    }
    children::created(state, started)?;
    Ok(tell(each))
}

/// Gives the project's number and, for each task, the one that its `once`, `supersede` or
/// `retry_of` finds.
fn check(
    state: &State,
    project: &ProjectId,
    tasks: &[NewTask],
) -> Result<(u64, Vec<Option<TaskId>>), Refusal> {
    let open = state.project(project)?;
    let (project, quota) = (open.row.number, state.quota(&open));
    let (count, count_max) = (tasks.len() as u64, TASKS_COUNT_MAX as u64);
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what: Counted::Tasks, count, count_max }.into());
    }
    let (mut known, mut without_code) = (Vec::with_capacity(tasks.len()), Vec::new());
    let mut has_bound = false;
    for task in tasks {
        check_task(state, task, &quota)?;
        unique::check(task, bounds(state).delay_max)?;
        supersede::check(task)?;
        check_text(Named::Once, task.options.once.len(), NAME_BYTES_MAX)?;
        let code = state.named_code(project, &task.code)?;
        has_bound |= code.as_ref().is_some_and(|code| code.row.policy.unfinished_max.is_some());
        if code.is_none() {
            unknown::check_accepted(task)?;
            without_code.push(&task.code);
        }
        known.push(match (once::find(state, project, task)?, code) {
            (None, Some(code)) => retry_of::check(state, &open, &code, task)?,
            (found, _) => found,
        });
    }
    unknown::check_names(state, project, without_code)?;
    restriction::check_tasks(state, project, tasks)?;
    let (mut count, mut bytes, mut new) = (0, 0, Vec::new());
    for (task, _) in tasks.iter().zip(&known).filter(|(_, known)| known.is_none()) {
        link::check(state, project, &task.options.reference)?;
        (count, bytes) = (count + 1, bytes + task.payload.len() as u64);
        // A retry takes the place of the task that submits it.
        new.extend((has_bound && task.options.retry_of.is_none()).then_some(&task.code));
    }
    check_function_room(state, project, new)?;
    check_room(state, project, count, bytes)?;
    Ok((project, known))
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
    task.options.cost.check().map_err(Rejection::setting)?;
    check_trigger_pool(&task.pool)?;
    keys::check(&task.options.key)?;
    keys::check(&task.options.inherited_key)?;
    check_text(Named::Label, task.label.len(), LABEL_BYTES_MAX)
}

/// Returns the task, and whether it existed. An earlier task of the same command may stand for it.
fn change(state: &mut State, project: u64, mut task: NewTask) -> Result<(TaskId, bool), Fault> {
    if let Some(id) = once::find(state, project, &task)? {
        return Ok((id, true));
    }
    if let Some(winner) = supersede::higher_than(state, project, &task)? {
        return Ok((supersede::submit_late(state, project, task, winner)?, false));
    }
    if task.options.supersede.is_some() {
        // A cancelled task must not supersede another.
        match link::is_cancelled(state, project, &task.options.reference)? {
            true => task.options.supersede = None,
            false => supersede::take_over(state, project, &task)?,
        }
    }
    supersede::make_way(state, project, &task)?;
    unique::follow_alias(state, project, &mut task)?;
    let mut code = unknown::open(state, project, &task.code)?;
    let (unique, parent_id) = (task.options.unique.take(), task.options.retry_of);
    if parent_id.is_none() {
        children::inherit_key(state, &mut task.options.inherited_key)?;
    }
    let mut new = fresh(state, &code, task)?;
    children::adopt(state, &mut new.flow)?;
    let parent = parent_id.map(|id| retry_of::inherit(state, id, &mut new)).transpose()?;
    if let Some(id) = parent.as_ref().and_then(|parent| parent.again) {
        return Ok((id, true));
    }
    let reference = new.flow.reference.clone();
    let is_cancelled = link::is_cancelled(state, project, &reference)?;
    // A cancelled task must not replace another.
    let unique = unique.filter(|_| parent.is_none() && !is_cancelled);
    let (id, existed) = unique::submit(state, &mut code, new, unique.as_ref())?;
    state.save_code(&code)?;
    if let Some(parent) = parent_id.zip(parent) {
        retry_of::record(state, parent, id)?;
    }
    if existed && unique.is_some_and(|unique| !unique.replace) {
        link::supersede(state, (project, &reference), None)?;
    } else {
        link::attach(state, (project, &reference), id, false)?;
    }
    if is_cancelled {
        let row = state.find_task(id)?.expect("it was just created");
        cancel::end_queued(state, id, row, "Its reference was cancelled before it was submitted")?;
    }
    Ok((id, existed))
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

/// Makes a task of the code's newest revision; `None` when there is no such code any more.
pub(crate) fn make(
    state: &mut State,
    project: u64,
    task: NewTask,
    schedule: Option<ScheduleId>,
    slot: Option<Millis>,
) -> Result<Option<TaskId>, Fault> {
    let Some(mut code) = state.named_code(project, &task.code)? else { return Ok(None) };
    let new = Fresh { schedule, slot, ..fresh(state, &code, task)? };
    let id = begin(state, &mut code, new)?;
    state.save_code(&code)?;
    Ok(Some(id))
}

/// A task of the code's newest revision, on its way in.
pub(crate) fn fresh(state: &State, code: &OpenCode, task: NewTask) -> Result<Fresh, Fault> {
    let revision = newest(state, code)?;
    let timeout = defaults::timeout(state, code, &revision, task.timeout)?;
    let settings = &revision.settings;
    let is_v3 = state.is_at_least(ClusterVersion::V3);
    let inherits_key = task.options.key.is_empty() && !task.options.inherited_key.is_empty();
    let flow = TaskFlow {
        key: if inherits_key { task.options.inherited_key } else { task.options.key },
        inherits_key,
        reference: task.options.reference,
        once: task.options.once,
        early_id: task.options.early_id,
        supersession: Supersession {
            number: task.options.supersede,
            is_remembered: task.options.supersede.is_some(),
            ..Supersession::default()
        },
        cost: task.options.cost,
        is_checked: task.options.is_checked,
        expires_at: task.options.expires.map(|after| state.now().after(after)),
        inherits_pool: is_v3 && task.pool.is_inherited(),
        inherits_timeout: is_v3 && task.timeout.is_inherited(),
        ..TaskFlow::default()
    };
    let mut new = Fresh {
        payload: task.payload,
        header_bytes: 0,
        context_bytes: 0,
        parent: None,
        revision: code.row.revision,
        priority: task.priority.unwrap_or(settings.scheduling.priority),
        timeout,
        delay: task.delay,
        pool: settings.scheduling.defaults.pool_for(task.pool),
        resources: settings.program.resources(),
        label: task.label,
        retries: settings.scheduling.retries(),
        retry_delay: settings.scheduling.retry_delay,
        retry: 0,
        original: None,
        schedule: None,
        slot: None,
        source: None,
        trace: task.trace,
        flow,
    };
    if code.row.registration == Registration::Unknown {
        unknown::mark(state.now(), &mut new, task.priority.is_none());
    }
    Ok(new)
}
