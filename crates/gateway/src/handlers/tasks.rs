//! Tasks: submit, look, cancel, run again; where their time went.

use bessemer_model::rejection::Counted;
use bessemer_model::work::{CodeRef, End, NewTask, Resource, RetryHint, TaskState, failure};
use bessemer_model::{Millis, PoolName, ProjectId, Rejection, TaskId};
use bessemer_service::{
    AttemptView, Caller, Freshness, HandedTo, Part, RunnerView, Service, Spent, TaskView,
    WorkerSupply,
};
use bessemer_wire_core::v1::{
    self, Attempt, CancelTaskRequest, CancelTaskResponse, ExplainTaskRequest, Explanation,
    GetTaskRequest, RetryTaskRequest, RetryTaskResponse, SetProgressRequest, SetProgressResponse,
    SubmitTasksRequest, SubmitTasksResponse, Task, TaskPart,
};

use super::new_task::{new_task, sender, shown_limit_costs};
use super::shown_priority;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::trace_context;

impl Handler for SubmitTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let quota = cx.service.quota(&cx.project)?;
        let tasks: Vec<NewTask> =
            self.tasks.into_iter().map(|task| new_task(task, &quota)).collect::<Result<_, _>>()?;
        tasks.iter().try_for_each(|task| super::payloads::check(cx, &task.code, &task.payload))?;
        let caller = sender(&cx.caller, self.outbox);
        let tasks = cx.service.submit_each(&caller, &cx.project, tasks, cx.key()).await;
        let tasks = tasks.map_err(Refusal::of_submit)?;
        let (ids, existed): (Vec<TaskId>, Vec<bool>) = tasks.into_iter().unzip();
        let existed = if existed.contains(&true) { existed } else { Vec::new() };
        Ok(SubmitTasksResponse { ids: ids.iter().map(TaskId::to_string).collect(), existed })
    }
}

pub(crate) fn shown_state(state: TaskState) -> v1::TaskState {
    match state {
        TaskState::Delayed { .. } => v1::TaskState::Delayed,
        TaskState::Waiting => v1::TaskState::Waiting,
        TaskState::Assigned | TaskState::Preparing => v1::TaskState::Preparing,
        TaskState::Running => v1::TaskState::Running,
        TaskState::Ended(End::Complete) => v1::TaskState::Complete,
        TaskState::Ended(End::Error) => v1::TaskState::Error,
        TaskState::Ended(End::TimedOut) => v1::TaskState::TimedOut,
        TaskState::Ended(End::Cancelled) => v1::TaskState::Cancelled,
    }
}

/// One of the states that are told in this word.
pub(super) fn asked_state(given: v1::TaskState) -> TaskState {
    match given {
        v1::TaskState::Delayed => TaskState::Delayed { until: Millis::ZERO },
        v1::TaskState::Unspecified | v1::TaskState::Waiting => TaskState::Waiting,
        v1::TaskState::Preparing => TaskState::Preparing,
        v1::TaskState::Running => TaskState::Running,
        v1::TaskState::Complete => TaskState::Ended(End::Complete),
        v1::TaskState::Error => TaskState::Ended(End::Error),
        v1::TaskState::TimedOut => TaskState::Ended(End::TimedOut),
        v1::TaskState::Cancelled => TaskState::Ended(End::Cancelled),
    }
}

/// Says so if the task does not run as its code specifies.
pub(crate) fn warning(task: &TaskView) -> Option<String> {
    let runner = task.runner.as_ref().filter(|_| task.without_image)?;
    Some(format!(
        "The code's image was not used: runner {runner} has no container engine, so the task runs \
         on the host"
    ))
}

/// The message of a failed task as one line, if that differs from it.
fn summary(task: &TaskView) -> Option<String> {
    let has_failed = matches!(task.state, TaskState::Ended(End::Error | End::TimedOut));
    let line = has_failed.then(|| failure::summary(&task.message));
    line.filter(|line| *line != failure::shown(&task.message))
}

/// A task as a list has it.
pub(super) fn times(view: &TaskView) -> v1::TaskTimes {
    v1::TaskTimes {
        created_at_ms: view.created_at.0,
        started_at_ms: view.attempts.iter().find_map(|it| it.started_at).map(|at| at.0),
        ended_at_ms: view.ended_at.map(|at| at.0),
    }
}

pub(super) fn task(view: TaskView) -> Task {
    let due = view.created_at.after(view.delay);
    let (traceparent, tracestate) = trace_context::shown(view.trace.as_ref());
    Task {
        warning: warning(&view),
        summary: summary(&view).unwrap_or_default(),
        payload_preview: None,
        arguments: None,
        excerpt: None,
        id: view.id.to_string(),
        code: view.code_name.to_string(),
        revision: view.revision,
        state: shown_state(view.state).into(),
        message: failure::shown(&view.message),
        percent: view.percent.into(),
        priority: shown_priority(view.priority),
        timeout_ms: view.timeout.0,
        pool: view.pool.to_string(),
        memory_mib: Some(view.resources.memory_mib()).filter(|mib| *mib > 0),
        cpus: Some(bessemer_wire_core::cores(view.resources.get(&Resource::Cpu)))
            .filter(|cores| *cores > 0.0),
        label: view.label.into(),
        key: view.key.into(),
        is_key_inherited: view.inherits_key,
        early_id: view.early_id.map(|id| id.to_string()).unwrap_or_default(),
        created_at_ms: view.created_at.0,
        started_at_ms: view.started_at.map(|at| at.0),
        ended_at_ms: view.ended_at.map(|at| at.0),
        schedule: view.schedule.map(|id| id.to_string()),
        slot_at_ms: view.slot.map(|at| at.0),
        original: view.original.map(|id| id.to_string()),
        again: view.again.map(|id| id.to_string()),
        payload: None,
        attempts: Vec::new(),
        version: view
            .attempts
            .last()
            .and_then(|it| it.version.as_ref())
            .map_or("", |id| id.name())
            .into(),
        run_ms: view
            .attempts
            .last()
            .filter(|it| it.ended_at.is_some() && !it.lost && it.took.run > Millis::ZERO)
            .map(|it| it.took.run.0),
        batch: view.batch.map(|it| v1::TaskBatch { messages: it.messages, failed: it.failed }),
        batch_size: view.call.map(|call| call.size),
        batch_first_task: view.call.map(|call| call.first.to_string()),
        message_id: view.message_id.map(|id| id.to_string()),
        result_bytes: view.result_bytes,
        parent: view.parent.map(|id| id.to_string()),
        started_by: view.started_by.map(|id| id.to_string()),
        failed_groups: Vec::new(),
        failed_tasks: Vec::new(),
        earlier_tries: Vec::new(),
        handed_to: view.handed_to.map(handed_to),
        group_index: view.group.as_ref().and_then(|link| link.member),
        group: view.group.map(|link| link.name.into()),
        unique: view.unique.into(),
        reference: view.reference.into(),
        after: view.after.map(|id| id.to_string()),
        due_at_ms: view
            .ended_at
            .and_then(|ended| (view.delay > Millis::ZERO && due > ended).then_some(due.0)),
        delayed_until_ms: match view.state {
            TaskState::Delayed { until } => Some(until.0),
            _ => None,
        },
        expires_at_ms: view.expires_at.map(|at| at.0),
        expired: view.has_expired,
        wait: view.wait.map(super::steps::shown_wait),
        has_steps: view.has_steps,
        supersede: view.supersede,
        superseded: view.is_superseded,
        unfit: view.is_unfit,
        cost: view.cost.amount,
        limit_costs: shown_limit_costs(view.cost),
        error: None,
        cause: bessemer_remote::shapes::cause_of(view.cause),
        no_retry: view.retry_hint == Some(RetryHint::Never),
        retry_after_ms: view.retry_hint.and_then(RetryHint::delay).map(|delay| delay.0),
        traceparent,
        tracestate,
    }
}

pub(super) fn handed_to(next: HandedTo) -> v1::HandedTo {
    match next {
        HandedTo::Task(id) => v1::HandedTo { task: id.to_string(), ..Default::default() },
        HandedTo::Message(queue, id) => {
            v1::HandedTo { task: String::new(), queue: queue.to_string(), message: id.to_string() }
        }
    }
}

fn attempt(view: AttemptView) -> Attempt {
    Attempt {
        number: view.number,
        runner: view.runner.to_string(),
        assigned_at_ms: view.assigned_at.0,
        preparing_at_ms: view.preparing_at.map(|at| at.0),
        started_at_ms: view.started_at.map(|at| at.0),
        ended_at_ms: view.ended_at.map(|at| at.0),
        lost: view.lost,
        suspended: view.suspended,
        throttled: view.throttled,
        lost_reason: view.lost_reason.map(str::to_owned),
        code_ms: view.took.code.0,
        create_ms: view.took.create.0,
        release_ms: view.took.release.0,
        run_ms: view.took.run.0,
        cold_start: view.took.is_cold_start,
        exit_code: view.took.usage.exit_code,
        peak_memory_bytes: view.took.usage.peak_memory_kib.map(|kib| u64::from(kib) << 10),
        cpu_ms: view.took.usage.cpu_ms,
        log_from: view.log_from,
        egress_address: view.egress_address.map(|address| address.to_string()),
        application: view.version.as_ref().map(|id| id.application().into()).unwrap_or_default(),
        version: view.version.map(|id| id.name().into()).unwrap_or_default(),
    }
}

pub(super) fn shown_error(document: &[u8]) -> Option<v1::TaskError> {
    let error: serde_json::Value = serde_json::from_slice(document).ok()?;
    let text = |key: &str| error[key].as_str().unwrap_or_default().to_owned();
    Some(v1::TaskError {
        kind: text("type"),
        message: text("message"),
        traceback: text("traceback"),
    })
}

impl Handler for GetTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (id, wait) = (cx.task_id(&self.task).await?, Millis(self.wait_ms));
        let (view, payload) =
            cx.service.task_after(&cx.caller, &cx.project, id, wait, cx.freshness).await?;
        let attempts = view.attempts.iter().cloned().map(attempt).collect();
        let error = cx.service.task_error(&cx.project, &view)?.as_deref().and_then(shown_error);
        let failed = cx.service.failed_children(&cx.caller, &cx.project, &view)?;
        Ok(Task {
            arguments: crate::arguments::of_payload(&payload),
            payload: Some(payload.into()),
            attempts,
            error,
            failed_groups: failed.groups.into_iter().map(|group| group.name.into()).collect(),
            failed_tasks: failed.tasks.iter().map(|task| task.id.to_string()).collect(),
            ..task(view)
        })
    }
}

impl Handler for ExplainTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = cx.task_id(&self.task).await?;
        let spent = cx.service.explain(&cx.caller, &cx.project, id, cx.freshness).await?;
        let part = |spent: &Spent| {
            let part = match spent.part {
                Part::Delay => TaskPart::Delay,
                Part::Limit => TaskPart::Limit,
                Part::Slot => TaskPart::Slot,
                Part::Code => TaskPart::Code,
                Part::Create => TaskPart::Create,
                Part::Release => TaskPart::Release,
                Part::ColdStart => TaskPart::ColdStart,
                Part::Run => TaskPart::Run,
                Part::Report => TaskPart::Report,
                Part::Lost => TaskPart::Lost,
                Part::Wait => TaskPart::Suspended,
            };
            v1::Spent { part: part.into(), ms: spent.ms.0 }
        };
        let total_ms = spent.iter().map(|spent| spent.ms.0).sum();
        let (task, _) = cx.service.task(&cx.caller, &cx.project, id, cx.freshness).await?;
        let hint = hint(&cx.service, &cx.caller, &cx.project, &task).await?;
        let group_hint = cx.service.task_group_hint(&cx.project, &task)?;
        Ok(Explanation { total_ms, parts: spent.iter().map(part).collect(), hint, group_hint })
    }
}

/// What to do about a task that waits for more than its turn; else nothing.
pub(crate) async fn hint(
    service: &Service,
    caller: &Caller,
    project: &ProjectId,
    task: &TaskView,
) -> Result<String, Refusal> {
    if let Some(wait) = &task.wait {
        return Ok(super::steps::wait_hint(task.id, wait));
    }
    if task.is_unfit {
        return Ok(format!(
            "Its arguments do not fit the function: {}. Start a worker whose function accepts them, \
             or correct them with `bessemer task retry {} --payload JSON`",
            failure::shown(&task.message).trim_end_matches('.'),
            task.id
        ));
    }
    if let Some(before) = task.after {
        let value = &task.unique;
        return Ok(format!("It starts after task {before}, which has the unique value {value:?}"));
    }
    if matches!(task.state, TaskState::Assigned | TaskState::Preparing | TaskState::Running)
        && let Some(hint) = service.grace_hint(project, task.id)?
    {
        return Ok(hint);
    }
    match task.state {
        TaskState::Waiting => {}
        // Its runner reports what it waits for, such as an image.
        TaskState::Assigned | TaskState::Preparing => return Ok(task.message.to_string()),
        TaskState::Ended(_) if task.has_expired => return Ok(task.message.to_string()),
        TaskState::Running | TaskState::Delayed { .. } | TaskState::Ended(_) => {
            return Ok(String::new());
        }
    }
    if let Some(hint) = service.restriction_hint(project, &task.pool)? {
        return Ok(hint);
    }
    let workers = service.worker_supply(project, task.code, &task.pool)?;
    if let Some(hint) =
        service.maintenance_hint(project, workers.is_none().then_some(&task.pool))?
    {
        return Ok(hint);
    }
    if let Some(WorkerSupply::Missing(hint)) = workers {
        return Ok(hint);
    }
    // A node without slots joins too, if it holds egress addresses.
    let serves =
        |runner: &RunnerView| !runner.lost && runner.slots > 0 && runner.pools.contains(&task.pool);
    if workers.is_none() && !service.runners(Freshness::Stale).await?.iter().any(serves) {
        let pool = &task.pool;
        return Ok(format!(
            "No runner serves pool {pool}. Add it to the runner_pools of a node or the pools of a \
             `bessemer runner`, or submit the task to another pool"
        ));
    }
    // A scoped token may not see the project's limits.
    if let Ok(found) = service.project(caller, project, Freshness::Stale).await
        && let Some(max) = found.share.running_max.filter(|max| found.slots_used >= u64::from(*max))
    {
        return Ok(format!(
            "The project is at its concurrency limit of {max}. Change it with `bessemer project \
             share`"
        ));
    }
    // It may be deleted meanwhile.
    let code = service.code(caller, project, &CodeRef::Id(task.code), Freshness::Stale).await;
    let is_full = code.as_ref().is_ok_and(|code| code.is_full);
    if !code.as_ref().is_ok_and(|code| code.paused)
        && let Some(hint) = service.lost_holder_hint(project, task, is_full)?
    {
        return Ok(hint);
    }
    Ok(match code {
        Ok(code) if code.paused => {
            let name = &task.code_name;
            format!("The function {name} is paused. Resume it with `bessemer code resume {name}`")
        }
        Ok(code) if is_full => {
            let (name, running) = (&task.code_name, code.running);
            let scope = match code.settings.scheduling.aliases.is_empty() {
                true => "",
                false => " under this name. The limit also counts the tasks of its aliases",
            };
            format!(
                "The function {name} is at its concurrency limit, with {running} running{scope}"
            )
        }
        Ok(_) | Err(_) if workers.is_some() => {
            match (service.limit_hint(project, task).await?, workers) {
                (Some(hint), _) | (None, Some(WorkerSupply::Busy(hint))) => hint,
                (None, _) => String::new(),
            }
        }
        Ok(_) | Err(_) => {
            let restriction = match service.egress_hint(project, &task.pool)? {
                Some(hint) => Some(hint),
                None => service.requirements_hint(project, task)?,
            };
            let limit = service.limit_hint(project, task).await?;
            // The only runner that may take the task can be a drained one.
            let hints = [
                restriction,
                service.resources_hint(project, task, limit.is_some())?,
                service.drain_hint(project, &task.pool)?,
                limit,
            ];
            hints.into_iter().flatten().collect::<Vec<_>>().join(". ")
        }
    })
}

impl Handler for CancelTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service
            .cancel_task(&cx.caller, &cx.project, cx.task_id(&self.task).await?, cx.key())
            .await?;
        Ok(CancelTaskResponse {})
    }
}

impl Handler for RetryTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (task, delay) = (cx.task_id(&self.task).await?, Millis(self.delay_ms));
        let pool = Some(self.pool).filter(|pool| !pool.is_empty()).map(PoolName::new);
        if let Some(payload) = &self.payload
            && let Some(function) = cx.service.function_of(&cx.project, task)?
        {
            super::payloads::check(cx, &function, payload)?;
        }
        let options = bessemer_service::RetryOptions {
            delay,
            pool,
            keeps_due: self.keep_due,
            fresh: self.fresh,
            payload: self.payload.map(Into::into),
        };
        let (id, existed) =
            cx.service.retry_task(&cx.caller, &cx.project, task, options, cx.key()).await?;
        Ok(RetryTaskResponse { id: id.to_string(), existed })
    }
}

/// The log refuses what else is over 100.
pub(crate) fn percent(asked: u32) -> Result<u8, Refusal> {
    let (what, count) = (Counted::Percent, asked.into());
    let refusal = Rejection::CountOutOfRange { what, count, count_max: 100 };
    u8::try_from(asked).map_err(|_| refusal.into())
}

impl Handler for SetProgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let task = cx.task_id(&self.task).await?;
        let percent = percent(self.percent)?;
        cx.service
            .set_progress(&cx.caller, &cx.project, task, percent, &self.message, cx.key())
            .await?;
        Ok(SetProgressResponse {})
    }
}
