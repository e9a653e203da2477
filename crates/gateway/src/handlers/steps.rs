//! Durable steps, waits and signals.
//!
//! Invariant: every stored value is JSON text, so an empty one is absent.

use bessemer_model::work::step::{
    STEP_WAIT_MAX, Step, StepAction, StepCommand, StepKind, StepState, Wait,
};
use bessemer_model::work::task_group::MemberState;
use bessemer_model::work::{End, TaskState, failure};
use bessemer_model::{Millis, Rejection, TaskId};
use bessemer_service::{Child, MemberView};
use bessemer_wire_core::v1::{
    self, BeginWaitRequest, ListStepsRequest, ListStepsResponse, SaveStepRequest, SignalTaskRequest,
};

use super::tasks::shown_error;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

const PREVIEW_BYTES_MAX: usize = 200;
/// Of all children that come with one journal, so that a replay can keep them in memory.
const CHILDREN_BYTES_MAX: usize = 4 << 20;

impl Handler for ListStepsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let wrong = |_| Refusal::Bad("previous must be the next of an earlier response".into());
        let from =
            if self.previous.is_empty() { 0 } else { self.previous.parse().map_err(wrong)? };
        let task = cx.task_id(&self.task).await?;
        let page = cx.service.steps(&cx.caller, &cx.project, task, from, cx.freshness).await?;
        let mut bytes_left = match cx.caller.attempt_of(task) {
            Ok(_) => children_bytes(cx) * page.steps.len() / page.total.max(1) as usize,
            Err(_) => 0,
        };
        let steps = page.steps.into_iter().map(|step| match self.preview {
            true => Ok(shown(cut(step))),
            false => with_children(cx, step, &mut bytes_left),
        });
        let steps = steps.collect::<Result<_, _>>()?;
        Ok(ListStepsResponse {
            run: cx.service.run_name(&cx.project, page.run).await?,
            steps,
            next: page.next.map(|next| next.to_string()),
            accepts_run_ms: true,
        })
    }
}

impl Handler for SaveStepRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let task = cx.task_id(&self.task).await?;
        let (attempt, value) = (cx.caller.attempt_of(task)?, json_text(self.value)?);
        let run_time = self.run_ms.map(Millis);
        if run_time.is_some_and(|time| time > STEP_WAIT_MAX) {
            return Err(invalid("run_ms exceeds 366 days. Send the step's duration, not a time"));
        }
        write(cx, task, self.name, StepAction::Save { attempt, value, run_time }).await
    }
}

impl Handler for BeginWaitRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let kind = match self.kind() {
            v1::StepKind::Unspecified | v1::StepKind::Step => {
                return Err(invalid("The kind of a wait must be sleep, signal or tasks"));
            }
            v1::StepKind::Sleep if self.timeout_ms.is_none() => {
                return Err(invalid("The sleep has no duration. Set timeout_ms"));
            }
            v1::StepKind::Sleep => StepKind::Sleep,
            v1::StepKind::Signal => StepKind::Signal,
            v1::StepKind::Tasks => StepKind::Tasks,
        };
        let (task, timeout) =
            (cx.task_id(&self.task).await?, self.timeout_ms.map_or(STEP_WAIT_MAX, Millis));
        let (attempt, group) = (cx.caller.attempt_of(task)?, self.group.into());
        write(cx, task, self.name, StepAction::Wait { attempt, kind, timeout, group }).await
    }
}

impl Handler for SignalTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let value = json_text(self.value)?;
        write(cx, cx.task_id(&self.task).await?, self.name, StepAction::Signal { value }).await
    }
}

async fn write(
    cx: &Context,
    task: TaskId,
    name: String,
    action: StepAction,
) -> Result<v1::Step, Refusal> {
    let command = StepCommand { task, name: name.into(), action };
    let step = cx.service.write_step(&cx.caller, &cx.project, command).await?;
    with_children(cx, step, &mut children_bytes(cx))
}

/// The steps of a page can fill half of a response.
fn children_bytes(cx: &Context) -> usize {
    cx.response_bytes_max.map_or(CHILDREN_BYTES_MAX, |max| CHILDREN_BYTES_MAX.min(max / 4))
}

fn with_children(cx: &Context, step: Step, bytes_left: &mut usize) -> Result<v1::Step, Refusal> {
    let children = cx.service.children(&cx.caller, &cx.project, &step, bytes_left)?;
    Ok(v1::Step { children: children.into_iter().map(shown_child).collect(), ..shown(step) })
}

fn shown_child(Child { member, failed, error }: Child) -> v1::StepChild {
    let MemberView { row, result, .. } = member;
    let state = match row.state {
        MemberState::Pending => "pending",
        MemberState::Complete => "complete",
        MemberState::Failed => "failed",
        MemberState::Cancelled => "cancelled",
    };
    let task_state = match failed.as_ref().map(|task| task.state) {
        Some(TaskState::Ended(End::Error)) => "error",
        Some(TaskState::Ended(End::TimedOut)) => "timed_out",
        Some(TaskState::Ended(End::Cancelled)) => "cancelled",
        _ => "",
    };
    let error = error.as_deref().and_then(shown_error).unwrap_or_default();
    v1::StepChild {
        name: row.name.into(),
        task: row.task.to_string(),
        code: row.code.to_string(),
        state: state.into(),
        message: failure::shown(&row.message),
        result: result.map(Into::into),
        result_dropped: row.is_result_dropped,
        task_state: task_state.into(),
        superseded: failed.is_some_and(|task| task.is_superseded),
        error_type: error.kind,
        traceback: error.traceback,
    }
}

fn invalid(why: &str) -> Refusal {
    Rejection::StepInvalid { why: why.into() }.into()
}

/// A value is written once, so one that cannot be decoded would fail every later attempt.
fn json_text(value: Option<String>) -> Result<Box<str>, Refusal> {
    let text = value.unwrap_or_else(|| "null".into());
    match serde_json::from_str::<serde::de::IgnoredAny>(&text) {
        Ok(_) => Ok(text.into()),
        Err(error) => {
            Err(invalid(&format!("The value is not JSON text: {error}. Encode it first")))
        }
    }
}

fn cut(mut step: Step) -> Step {
    if step.value.len() > PREVIEW_BYTES_MAX {
        let end = (0..=PREVIEW_BYTES_MAX).rfind(|end| step.value.is_char_boundary(*end));
        step.value = format!("{}…", &step.value[..end.unwrap_or(0)]).into();
    }
    step
}

fn shown_kind(kind: StepKind) -> v1::StepKind {
    match kind {
        StepKind::Step => v1::StepKind::Step,
        StepKind::Sleep => v1::StepKind::Sleep,
        StepKind::Signal => v1::StepKind::Signal,
        StepKind::Tasks => v1::StepKind::Tasks,
    }
}

fn shown(step: Step) -> v1::Step {
    let state = match step.state {
        StepState::Open => v1::StepState::Open,
        StepState::Done => v1::StepState::Done,
        StepState::TimedOut => v1::StepState::TimedOut,
    };
    v1::Step {
        name: step.name.into(),
        kind: shown_kind(step.kind).into(),
        state: state.into(),
        value: (!step.value.is_empty()).then(|| step.value.into()),
        group: step.group.into(),
        created_at_ms: step.created_at.0,
        deadline_ms: step.deadline.map(|at| at.0),
        ended_at_ms: step.ended_at.map(|at| at.0),
        run_ms: step.run_time.map(|time| time.0),
        children: Vec::new(),
    }
}

pub(super) fn shown_wait(wait: Wait) -> v1::TaskWait {
    let kind = shown_kind(wait.kind).into();
    v1::TaskWait { name: wait.name.into(), kind, deadline_ms: wait.deadline.0 }
}

/// Why a suspended task does not run.
pub(super) fn wait_hint(task: TaskId, Wait { name, kind, .. }: &Wait) -> String {
    match kind {
        StepKind::Signal => {
            // The command is for pasting into a shell.
            let is_plain = name.starts_with(char::is_alphanumeric)
                && name.chars().all(|it| it.is_alphanumeric() || "-_.:/".contains(it));
            let word = if is_plain { &**name } else { "NAME" };
            format!(
                "It is suspended until the signal {name:?} arrives. Send that with `bessemer task \
                 signal {task} {word}`"
            )
        }
        StepKind::Tasks => format!("It is suspended until the tasks of the step {name:?} end"),
        StepKind::Sleep | StepKind::Step => {
            format!("It is suspended until the sleep {name:?} ends")
        }
    }
}
