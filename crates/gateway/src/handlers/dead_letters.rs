//! Counts of dead letters by source, and move tasks.

use bessemer_model::message::shortened;
use bessemer_model::{MoveFailure, MoveId, MoveMode, MoveStatus, MoveTask, QueueName};
use bessemer_service::NewMove;
use bessemer_wire_core::v1::{self, MoveSkipped, MoveState, RedriveResult};

use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for v1::CountDeadLettersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let previous = Some(self.previous.as_str()).filter(|text| !text.is_empty());
        let counts = cx
            .service
            .count_dead_letters(&cx.caller, &cx.project, queue, previous, cx.freshness)
            .await?;
        let sources = counts.sources.iter().map(|(queue, one)| v1::DeadLetterSource {
            queue: queue.to_string(),
            count: one.count,
            first_at_ms: one.first_at.0,
            last_at_ms: one.last_at.0,
        });
        Ok(v1::CountDeadLettersResponse {
            sources: sources.collect(),
            without_source: counts.without_source,
            examined: counts.examined,
            total: counts.total,
            next: counts.next.map(|next| next.to_string()),
        })
    }
}

impl Handler for v1::StartMoveRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let new = NewMove {
            target: self.to.map(QueueName::new),
            per_second: self.rate_per_s,
            mode: self.source.map(QueueName::new).map_or(MoveMode::All, MoveMode::Origin),
        };
        let queue = QueueName::new(self.queue);
        Ok(shown(cx.service.start_move(&cx.caller, &cx.project, queue, new, cx.key()).await?))
    }
}

impl Handler for v1::ListMovesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let tasks = cx.service.move_tasks(&cx.caller, &cx.project, &queue, cx.freshness).await?;
        Ok(v1::ListMovesResponse { moves: tasks.into_iter().map(shown).collect() })
    }
}

impl Handler for v1::CancelMoveRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id: MoveId = self.move_task.parse().map_err(|()| {
            Refusal::Bad(format!("{:?} is not a move task id", shortened(&self.move_task)))
        })?;
        let queue = QueueName::new(self.queue);
        Ok(shown(cx.service.cancel_move(&cx.caller, &cx.project, queue, id, cx.key()).await?))
    }
}

fn shown(task: MoveTask) -> v1::MoveTask {
    let state = match task.status {
        MoveStatus::Running => MoveState::Running,
        MoveStatus::Completed => MoveState::Completed,
        MoveStatus::Cancelled => MoveState::Cancelled,
        MoveStatus::Failed(_) => MoveState::Failed,
    };
    let failure = match task.status {
        MoveStatus::Failed(MoveFailure::OriginUnknown) => RedriveResult::NoSource,
        MoveStatus::Failed(MoveFailure::TargetMissing) => RedriveResult::TargetMissing,
        MoveStatus::Failed(MoveFailure::SubscribersMissing) => RedriveResult::SubscribersMissing,
        MoveStatus::Running | MoveStatus::Completed | MoveStatus::Cancelled => {
            RedriveResult::Unspecified
        }
    };
    let skipped = [
        (RedriveResult::Reserved, task.left.reserved),
        (RedriveResult::NoSource, task.left.origin_unknown),
        (RedriveResult::TargetMissing, task.left.target_missing),
        (RedriveResult::SubscribersMissing, task.left.subscribers_missing),
    ];
    let skipped = skipped.map(|(reason, count)| MoveSkipped { reason: reason.into(), count });
    v1::MoveTask {
        id: task.id.to_string(),
        state: state.into(),
        source: task.mode.origin().map(QueueName::to_string),
        to: task.target.as_ref().map(QueueName::to_string),
        rate_per_s: task.per_second,
        started_at_ms: task.started_at.0,
        total: task.total,
        examined: task.moved + task.left.skipped() + task.left.other_origin,
        moved: task.moved,
        skipped: skipped.into_iter().filter(|one| one.count > 0).collect(),
        strict: task.mode == MoveMode::Strict,
        failure: failure.into(),
    }
}
