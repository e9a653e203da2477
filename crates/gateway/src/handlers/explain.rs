//! Explains a queue, lists its routes, and unblocks its ordering keys.

use bessemer_model::{QueueName, Unblock};
use bessemer_service::{Blocker, QueueRoute, Stage, WaitCause, WaitKind};
use bessemer_wire_core::v1::{
    self, BlockingMessage, ExplainQueueRequest, ListQueueRoutesRequest, ListQueueRoutesResponse,
    MessageState, QueueExplanation, UnblockAction, UnblockMessageRequest, UnblockMessageResponse,
};

use super::attention::examine;
use super::{Handled, Handler, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for ExplainQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let found = examine(cx, move |project| project.explain_queue(&queue)).await?;
        Ok(QueueExplanation {
            causes: found.causes.into_iter().map(cause).collect(),
            blockers: found.blockers.into_iter().map(blocker).collect(),
            blockers_partial: found.has_more_blockers,
            available: found.available,
            blocked: found.blocked.count,
            blocked_partial: found.blocked.is_partial,
        })
    }
}

fn cause(cause: WaitCause) -> v1::WaitCause {
    let WaitCause { kind, needs_action, subject, detail, advice, since } = cause;
    let kind = match kind {
        WaitKind::QueuePaused => v1::WaitKind::QueuePaused,
        WaitKind::ClusterPaused => v1::WaitKind::ClusterPaused,
        WaitKind::CodePaused => v1::WaitKind::CodePaused,
        WaitKind::CodeMissing => v1::WaitKind::CodeMissing,
        WaitKind::NoRunner => v1::WaitKind::NoRunner,
        WaitKind::Egress => v1::WaitKind::Egress,
        WaitKind::Limit => v1::WaitKind::Limit,
        WaitKind::RunnersBusy => v1::WaitKind::RunnersBusy,
        WaitKind::SubscriberFailing => v1::WaitKind::SubscriberFailing,
        WaitKind::SubscriberLimit => v1::WaitKind::SubscriberLimit,
        WaitKind::Unknown => v1::WaitKind::Unknown,
        WaitKind::NoConsumer => v1::WaitKind::NoConsumer,
        WaitKind::DeadLetters => v1::WaitKind::DeadLetters,
        WaitKind::Blocked => v1::WaitKind::Blocked,
        WaitKind::Backlog => v1::WaitKind::Backlog,
        WaitKind::InFlight => v1::WaitKind::InFlight,
        WaitKind::Retrying => v1::WaitKind::Retrying,
        WaitKind::Delayed => v1::WaitKind::Delayed,
        WaitKind::Buried => v1::WaitKind::Buried,
    };
    let since_ms = since.map(|at| at.0);
    v1::WaitCause { kind: kind.into(), needs_action, subject, detail, advice, since_ms }
}

fn blocker(Blocker { key, status, behind }: Blocker) -> BlockingMessage {
    let (state, until) = match status.stage {
        Stage::Ready | Stage::Blocked => (MessageState::Ready, None),
        Stage::Delayed { until } => (MessageState::Delayed, Some(until)),
        Stage::Reserved { until } => (MessageState::Reserved, until),
        Stage::Buried => (MessageState::Buried, None),
        Stage::Failed => (MessageState::Failed, None),
    };
    BlockingMessage {
        id: status.id.to_string(),
        ordering_key: key.as_str().to_owned(),
        state: state.into(),
        until_ms: until.map(|at| at.0),
        reserved_count: status.reserved_count,
        behind: behind.count,
        behind_partial: behind.is_partial,
    }
}

impl Handler for ListQueueRoutesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let found = examine(cx, move |project| project.queue_routes(&queue)).await?;
        Ok(ListQueueRoutesResponse {
            inbound: found.inbound.into_iter().map(route).collect(),
            outbound: found.outbound.into_iter().map(route).collect(),
            partial: found.is_partial,
        })
    }
}

fn route(route: QueueRoute) -> v1::QueueRoute {
    v1::QueueRoute {
        kind: route.kind.to_owned(),
        queue: route.queue.map(|name| name.to_string()).unwrap_or_default(),
        code: route.code.map(|name| name.to_string()).unwrap_or_default(),
        name: route.name,
    }
}

impl Handler for UnblockMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let how = match listed::<UnblockAction>("action", self.action)? {
            Some(UnblockAction::Release) => Unblock::Release,
            Some(UnblockAction::DeadLetter) => Unblock::DeadLetter,
            Some(UnblockAction::Delete) => Unblock::Delete,
            Some(UnblockAction::Unspecified) | None => {
                let why = "action is missing. Use release, dead_letter or delete";
                return Err(Refusal::Bad(why.to_owned()));
            }
        };
        let (queue, message) = (QueueName::new(self.queue), cx.message_id(&self.message)?);
        cx.service.unblock(&cx.caller, &cx.project, queue, message, how, cx.key()).await?;
        Ok(UnblockMessageResponse {})
    }
}
