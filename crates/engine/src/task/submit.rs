//! Submit: makes tasks, all or none. Source: ironworker-v2.md 4.2.
//!
//! Invariant: a task runs the revision that its code had when it was made.

use bessemer_model::limits::{
    DELAY_MAX, LABEL_BYTES_MAX, TASK_TIMEOUT_MIN, TASKS_COUNT_MAX, TASKS_MAX,
    TASKS_PAYLOAD_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum, Timed};
use bessemer_model::work::NewTask;
use bessemer_model::{Millis, ProjectId, Quota, Rejection, ScheduleId, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, check_payload, check_pool, check_text, submitted};
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::queue::check_time;
use crate::state::State;
use crate::task::life::{Fresh, begin};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    tasks: Vec<NewTask>,
) -> Result<WorkOutcome, Refusal> {
    let project = check(state, project, &tasks)?;
    let ids = change(state, project, tasks)?;
    Ok(submitted(ids))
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
        if state.named_code(project, &task.code)?.is_none() {
            return Err(Rejection::CodeMissing { code: task.code.as_str().into() }.into());
        }
    }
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

pub(crate) fn check_timeout(timeout: Millis, quota: &Quota) -> Result<(), Rejection> {
    check_time(Timed::TaskTimeout, timeout, TASK_TIMEOUT_MIN, Millis(quota.run_time_ms_max))
}

/// Checks all of a task but its code and payload.
pub(crate) fn check_options(task: &NewTask, quota: &Quota) -> Result<(), Rejection> {
    check_timeout(task.timeout, quota)?;
    check_time(Timed::Delay, task.delay, Millis::ZERO, DELAY_MAX)?;
    check_pool(&task.pool)?;
    check_text(Named::Label, task.label.len(), LABEL_BYTES_MAX)
}

fn change(state: &mut State, project: u64, tasks: Vec<NewTask>) -> Result<Vec<TaskId>, Fault> {
    let mut ids = Vec::with_capacity(tasks.len());
    for task in tasks {
        let id = make(state, project, task, None, None)?;
        ids.push(id.expect("the code was there"));
    }
    Ok(ids)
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
    let settings = newest(state, code)?.settings;
    Ok(Fresh {
        payload: task.payload,
        header_bytes: 0,
        context_bytes: 0,
        parent: None,
        revision: code.row.revision,
        priority: task.priority.unwrap_or(settings.priority),
        timeout: task.timeout,
        delay: task.delay,
        pool: task.pool,
        label: task.label,
        retries: settings.retries,
        retry_delay: settings.retry_delay,
        retry: 0,
        original: None,
        schedule: None,
        slot: None,
        source: None,
        trace: task.trace,
    })
}
