//! The lineage of a task or message, with one line of text for each step.

use bessemer_model::push::PushState;
use bessemer_model::work::failure::summary;
use bessemer_model::work::{End, TaskState};
use bessemer_model::{DeadLetterReason, QueueName, TaskId};
use bessemer_service::lineage::{Link, Presence, Present, Start, Step, Subject};
use bessemer_service::{GroupRow, PushStatus, Stage, TaskView};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    GetMessageLineageRequest, GetTaskLineageRequest, Lineage, LineageKind, LineageLink,
    LineageStep, TaskTimes,
};
use serde_json::Value;

use super::tasks::{shown_state, times};
use super::{Handled, Handler};
use crate::arguments;
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Subscribers whose errors the step of a push report quotes.
const QUOTED_FAILURES_MAX: usize = 3;

impl Handler for GetTaskLineageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        lineage(cx, Start::Task(cx.task_id(&self.task).await?)).await
    }
}

impl Handler for GetMessageLineageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = cx.message_id(&self.message)?;
        lineage(cx, Start::Message(QueueName::new(self.queue), id)).await
    }
}

async fn lineage(cx: &Context, start: Start) -> Result<Lineage, Refusal> {
    let found = cx.service.lineage(&cx.caller, &cx.project, start, cx.freshness).await?;
    let (mut steps, mut last_error) = (Vec::<LineageStep>::new(), None);
    let calls = found.steps.iter().filter_map(call).collect();
    let payloads = cx.service.payload_starts(&cx.caller, &cx.project, calls).await?;
    for step in found.steps {
        let is_nested =
            matches!(step.link, Link::Delivery | Link::Member | Link::Batch | Link::Started);
        let shown = LineageStep {
            link: link(step.link).into(),
            parent: step.parent.map(|at| at as u32),
            depth: step.parent.map_or(0, |at| steps[at].depth + u32::from(is_nested)),
            requested: found.requested == Some(steps.len()),
            failed: step.is_failed,
            omitted: step.omitted as u32,
            arguments: call(&step)
                .and_then(|id| payloads.get(&id))
                .map(|it| arguments::shown(&it.1)),
            ..subject(&step.subject)
        };
        if step.is_last_error {
            last_error = Some(shown.clone());
        }
        steps.push(shown);
    }
    Ok(Lineage { steps, last_error, partial: found.is_partial, restricted: found.is_restricted })
}

/// The step's task, if only its arguments may distinguish it from its siblings.
fn call(step: &Step) -> Option<TaskId> {
    match (&step.subject, step.link) {
        (Subject::Task(task), Link::Member | Link::Started) => Some(task.id),
        _ => None,
    }
}

fn link(link: Link) -> LineageLink {
    match link {
        Link::Start => LineageLink::Start,
        Link::Delivery => LineageLink::Delivery,
        Link::Retry => LineageLink::Retry,
        Link::OnSuccess => LineageLink::OnSuccess,
        Link::OnFailure => LineageLink::OnFailure,
        Link::OnCancel => LineageLink::OnCancel,
        Link::Chain => LineageLink::Chain,
        Link::Member => LineageLink::Member,
        Link::Callback => LineageLink::Callback,
        Link::DeadLetter => LineageLink::DeadLetter,
        Link::Moved => LineageLink::Moved,
        Link::Batch => LineageLink::Batch,
        Link::Started => LineageLink::Started,
    }
}

fn subject(subject: &Subject) -> LineageStep {
    let expired = || described("expired", ["It is no longer kept; other steps may be missing"]);
    let (kind, id, name, step) = match subject {
        Subject::Task(it) => {
            (LineageKind::Task, it.id.to_string(), it.code_name.as_str(), task(it))
        }
        Subject::ExpiredTask(id) => (LineageKind::Task, id.to_string(), "", expired()),
        Subject::Message(queue, id, presence) => {
            (LineageKind::Message, id.to_string(), queue.as_str(), message(presence))
        }
        Subject::Push(_, it) => (LineageKind::Push, String::new(), &*it.subscriber.name, push(it)),
        Subject::Group(it) => (LineageKind::Group, String::new(), &*it.name, group(it)),
        Subject::ExpiredGroup(name) => (LineageKind::Group, String::new(), &**name, expired()),
    };
    LineageStep { kind: kind.into(), id, name: name.into(), ..step }
}

/// A step whose detail consists of the parts that are not empty.
fn described<const N: usize>(state: &str, parts: [&str; N]) -> LineageStep {
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    LineageStep { state: state.into(), detail: parts.join("; "), ..LineageStep::default() }
}

/// Empty for 0.
fn counted(count: u32, one: &str, several: &str) -> String {
    match count {
        0 => String::new(),
        1 => format!("1 {one}"),
        _ => format!("{count} {several}"),
    }
}

fn task(task: &TaskView) -> LineageStep {
    let is_complete = task.state == TaskState::Ended(End::Complete);
    let message = if is_complete { String::new() } else { summary(&task.message) };
    let batch = match task.batch.filter(|batch| batch.messages > 1) {
        Some(it) if it.failed > 0 => format!("{} of {} messages failed", it.failed, it.messages),
        Some(it) => format!("batch of {} messages", it.messages),
        None => String::new(),
    };
    let lost = task.attempts.iter().filter(|attempt| attempt.lost).count() as u32;
    let lost = counted(lost, "lost attempt", "lost attempts");
    let state = if task.wait.is_some() { "suspended" } else { shown_state(task.state).word() };
    LineageStep {
        at_ms: Some(task.ended_at.unwrap_or(task.created_at).0),
        times: Some(times(task)),
        ..described(state, [&message, &batch, &lost])
    }
}

fn message(presence: &Presence) -> LineageStep {
    match presence {
        Presence::Present(it) => present(it),
        Presence::DeadLettered => described("dead_lettered", []),
        Presence::Redriven(at) => LineageStep { at_ms: Some(at.0), ..described("redriven", []) },
        Presence::Moved => described("moved", []),
        Presence::Processed => described("processed", []),
        Presence::Gone => described("gone", ["It was acknowledged or deleted, or it has expired"]),
        Presence::Unknown => described("unknown", ["It left this queue, and was not located"]),
    }
}

fn present(Present { status, origin, report, is_redriven, .. }: &Present) -> LineageStep {
    let state = match status.stage {
        Stage::Ready => "ready",
        Stage::Blocked => "blocked",
        Stage::Delayed { .. } => "delayed",
        Stage::Reserved { .. } => "reserved",
        Stage::Buried => "buried",
        Stage::Failed => "failed",
    };
    let reason = match origin.as_ref().map(|origin| &origin.reason) {
        Some(DeadLetterReason::MaxReservations) => "It reached the limit of deliveries",
        Some(DeadLetterReason::NoRetry) => "The worker reported a permanent failure",
        Some(DeadLetterReason::Manual) => "It was dead-lettered on request",
        None if *is_redriven => "It was redriven to this queue",
        Some(DeadLetterReason::PushFailed { .. }) | None => "",
    };
    let rest = match report {
        Some(body) => reported_failures(body),
        None if *is_redriven => {
            counted(status.reserved_count, "delivery since", "deliveries since")
        }
        None => counted(status.reserved_count, "delivery", "deliveries"),
    };
    let at = origin.as_ref().map(|origin| origin.at).or(status.posted_at);
    LineageStep { at_ms: at.map(|at| at.0), ..described(state, [reason, &rest]) }
}

/// The errors in the body of a push report, which outlives the status of the push.
fn reported_failures(body: &[u8]) -> String {
    let report: Value = serde_json::from_slice(body).unwrap_or_default();
    let all = report["subscribers"].as_array().map(Vec::as_slice).unwrap_or_default();
    let quoted = all.iter().take(QUOTED_FAILURES_MAX).map(|one| {
        let [name, detail] = ["name", "msg"].map(|key| one[key].as_str().unwrap_or_default());
        format!("Push to {name} failed: {}", response(one["code"].as_u64().unwrap_or(0), detail))
    });
    let more = all.len().saturating_sub(QUOTED_FAILURES_MAX);
    quoted.chain((more > 0).then(|| format!("{more} more"))).collect::<Vec<_>>().join("; ")
}

fn response(status: u64, detail: &str) -> String {
    match (status, detail.trim()) {
        (0, detail) => detail.into(),
        (_, "") => format!("HTTP {status}"),
        (_, detail) => format!("HTTP {status}: {detail}"),
    }
}

fn push(push: &PushStatus) -> LineageStep {
    let state = match push.state {
        PushState::Queued => "queued",
        PushState::Reserved => "reserved",
        PushState::Retrying => "retrying",
        PushState::Delivered => "delivered",
        PushState::Failed => "failed",
    };
    let error = push.last.as_ref().filter(|_| push.state != PushState::Delivered);
    let error = error.map(|last| response(last.status.into(), &last.detail)).unwrap_or_default();
    LineageStep {
        at_ms: push.last.as_ref().map(|last| last.at.0),
        ..described(state, [&error, &counted(push.tries, "attempt", "attempts")])
    }
}

fn group(group: &GroupRow) -> LineageStep {
    let counts = group.counts;
    let complete = format!("{} of {} complete", counts.complete, counts.total());
    let [failed, cancelled] = [(counts.failed, "failed"), (counts.cancelled, "cancelled")]
        .map(|(count, word)| counted(count, word, word));
    LineageStep {
        at_ms: Some(group.ended_at.unwrap_or(group.created_at).0),
        times: Some(TaskTimes {
            created_at_ms: group.created_at.0,
            started_at_ms: None,
            ended_at_ms: group.ended_at.map(|at| at.0),
        }),
        ..described(group.state.name(), [&group.message, &complete, &failed, &cancelled])
    }
}
