//! Results and invocations. Over HTTP, `native/invocations.rs` calls the functions here.

use bessemer_model::limits::INVOKE_WAIT_DEFAULT;
use bessemer_model::work::{Headers, TaskResult};
use bessemer_model::{CodeName, Millis};
use bessemer_service::{Invocation, PendingInvocation};
use bessemer_wire_core::v1::{self, GetInvocationRequest, GetTaskResultRequest, InvokeCodeRequest};

use super::new_task::{new_task, with_short_fields};
use super::tasks::shown_state;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::results::content_type;

/// The request's `task`, with its other fields applied.
pub(crate) fn task_of(request: InvokeCodeRequest) -> Result<v1::NewTask, Refusal> {
    let mut task =
        with_short_fields(request.task, &request.code, &request.pool, request.timeout_ms);
    if !task.payload.is_empty() {
        return Err(Refusal::Bad("The request supplies the payload. Remove it from task".into()));
    }
    for (field, short) in [
        (&mut task.label, request.label),
        (&mut task.key, request.key),
        (&mut task.traceparent, request.traceparent),
        (&mut task.tracestate, request.tracestate),
    ] {
        if !short.is_empty() {
            *field = short;
        }
    }
    if request.priority != 0 {
        task.priority = request.priority;
    }
    task.accept_unknown |= request.accept_unknown;
    task.payload = request.payload;
    Ok(task)
}

/// Submits the task.
pub(crate) async fn start(
    cx: &Context,
    request: InvokeCodeRequest,
    headers: Headers,
) -> Result<PendingInvocation, Refusal> {
    let wait = request.wait_ms.map_or(INVOKE_WAIT_DEFAULT, Millis);
    let task = new_task(task_of(request)?, &cx.service.quota(&cx.project)?)?;
    super::payloads::check(cx, &task.code, &task.payload)?;
    Ok(cx.service.invoke(&cx.caller, &cx.project, task, headers, wait, cx.key()).await?)
}

pub(crate) async fn resume(
    cx: &Context,
    request: GetInvocationRequest,
) -> Result<Invocation, Refusal> {
    let (code, id, wait) =
        (CodeName::new(request.code), request.invocation, Millis(request.wait_ms));
    let pending = cx.service.resume_invocation(&cx.caller, &cx.project, &code, &id, wait).await?;
    Ok(cx.service.await_invocation(Some(&cx.caller), pending).await?)
}

/// The result is `None` only if a wait was over before the task had ended.
pub(crate) async fn result(
    cx: &Context,
    request: &GetTaskResultRequest,
) -> Result<(v1::ResultSource, Option<TaskResult>), Refusal> {
    let (id, wait) = (cx.task_id(&request.task).await?, Millis(request.wait_ms));
    let (task, result) =
        cx.service.task_result(&cx.caller, &cx.project, id, wait, cx.freshness).await?;
    if result.is_none() && (wait == Millis::ZERO || task.ended_at.is_some()) {
        return Err(Refusal::NoResult);
    }
    let source = v1::ResultSource {
        state: shown_state(task.state).into(),
        code: task.code_name.to_string(),
        group: task.group.map(|link| link.name.into()),
        tracestate: task.trace.as_ref().and_then(|trace| trace.tracestate()).map(str::to_owned),
    };
    Ok((source, result))
}

fn shown_result(result: TaskResult) -> v1::TaskResult {
    let content_type = content_type(&result).to_owned();
    let status = result.status.into();
    v1::TaskResult { body: result.body.into(), content_type, status, source: None }
}

fn shown(invocation: Invocation) -> v1::Invocation {
    v1::Invocation {
        id: invocation.id,
        task: invocation.task.to_string(),
        state: shown_state(invocation.state).into(),
        message: invocation.message.into(),
        result: invocation.result.map(shown_result),
    }
}

impl Handler for InvokeCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let pending = start(cx, self, Headers::new()).await?;
        cx.release_memory();
        Ok(shown(cx.service.await_invocation(Some(&cx.caller), pending).await?))
    }
}

impl Handler for GetInvocationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        resume(cx, self).await.map(shown)
    }
}

impl Handler for GetTaskResultRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (source, result) = result(cx, &self).await?;
        Ok(v1::TaskResult { source: Some(source), ..result.map(shown_result).unwrap_or_default() })
    }
}
