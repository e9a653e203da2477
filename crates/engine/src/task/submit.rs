//! Submit: makes tasks, all or none. Source: ironworker-v2.md 4.2.
//!
//! Invariant: a task runs the revision that its code had when it was made.

use bessemer_model::limits::{
    DELAY_MAX, LABEL_BYTES_MAX, TASKS_COUNT_MAX, TASKS_MAX, TASKS_PAYLOAD_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum, Timed};
use bessemer_model::work::NewTask;
use bessemer_model::{
    ClusterVersion, Millis, ProjectId, Quota, Rejection, ScheduleId, TaskId, WorkOutcome,
};

use crate::apply::work::{OpenCode, check_payload, check_text, submitted};
use crate::code::defaults::{self, check_trigger_pool, check_trigger_timeout};
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::queue::check_time;
use crate::state::State;
use crate::tables::task_flow::TaskFlow;
use crate::task::keys;
use crate::task::life::{Fresh, begin};
use crate::task::unique;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    tasks: Vec<NewTask>,
) -> Result<WorkOutcome, Refusal> {
    let project = check(state, project, &tasks)?;
    Ok(tell(change(state, project, tasks)?))
}

/// Gives the project's number.
fn check(state: &State, project: &ProjectId, tasks: &[NewTask]) -> Result<u64, Refusal> {
    let open = state.project(project)?;
    let (project, quota) = (open.row.number, state.quota(&open));
    let (count, count_max) = (tasks.len() as u64, TASKS_COUNT_MAX as u64);
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what: Counted::Tasks, count, count_max }.into());
    }
    for task in tasks {
        check_task(task, &quota)?;
        unique::check(task)?;
        if state.named_code(project, &task.code)?.is_none() {
            return Err(Rejection::CodeMissing { code: task.code.as_str().into() }.into());
        }
    }
    restriction::check_tasks(state, project, tasks)?;
    let bytes = tasks.iter().map(|task| task.payload.len() as u64).sum();
    check_room(state, project, count, bytes)?;
    Ok(project)
}

/// Whether the project may have so many more tasks, with payloads of so many bytes in all.
pub(crate) fn check_room(
    state: &State,
    project: u64,
    tasks: u64,
    payload_bytes: u64,
) -> Result<(), Refusal> {
    let usage = state.work_usage(project)?;
    let (what, limit) = if usage.tasks + tasks > TASKS_MAX {
        (Quotum::Tasks, TASKS_MAX)
    } else if usage.payload_bytes + payload_bytes > TASKS_PAYLOAD_BYTES_MAX {
        (Quotum::PayloadBytes, TASKS_PAYLOAD_BYTES_MAX)
    } else {
        return Ok(());
    };
    Err(Rejection::OverQuota { what, limit }.into())
}

pub(crate) fn check_task(task: &NewTask, quota: &Quota) -> Result<(), Rejection> {
    check_payload(&task.payload)?;
    check_options(task, quota)
}

/// Checks all of a task but its code and payload.
pub(crate) fn check_options(task: &NewTask, quota: &Quota) -> Result<(), Rejection> {
    check_trigger_timeout(task.timeout, quota)?;
    check_time(Timed::Delay, task.delay, Millis::ZERO, DELAY_MAX)?;
    check_trigger_pool(&task.pool)?;
    keys::check(&task.options.key)?;
    check_text(Named::Label, task.label.len(), LABEL_BYTES_MAX)
}

fn change(
    state: &mut State,
    project: u64,
    tasks: Vec<NewTask>,
) -> Result<Vec<(TaskId, bool)>, Fault> {
    let mut ids = Vec::with_capacity(tasks.len());
    for mut task in tasks {
        let mut code = state.named_code(project, &task.code)?.expect("the code was there");
        let unique = task.options.unique.take();
        let new = fresh(state, &code, task)?;
        ids.push(unique::submit(state, &mut code, new, unique.as_ref())?);
        state.save_code(&code)?;
    }
    Ok(ids)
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
    let timeout = defaults::timeout(state, &revision, task.timeout)?;
    let settings = revision.settings;
    let is_v3 = state.is_at_least(ClusterVersion::V3);
    let flow = TaskFlow {
        key: task.options.key,
        inherits_pool: is_v3 && task.pool.is_inherited(),
        inherits_timeout: is_v3 && task.timeout.is_inherited(),
        ..TaskFlow::default()
    };
    Ok(Fresh {
        payload: task.payload,
        header_bytes: 0,
        context_bytes: 0,
        parent: None,
        revision: code.row.revision,
        priority: task.priority.unwrap_or(settings.priority),
        timeout,
        delay: task.delay,
        pool: settings.defaults.pool_for(task.pool),
        memory_mib: settings.defaults.memory_mib.unwrap_or(0),
        label: task.label,
        retries: settings.retries,
        retry_delay: settings.retry_delay,
        retry: 0,
        original: None,
        schedule: None,
        slot: None,
        source: None,
        trace: task.trace,
        flow,
    })
}
