//! Lists what needs attention in a project, and what depends on a code package.

use bessemer_model::NotDone;
use bessemer_service::{AttentionItem, AttentionKind, Examination, ServiceError};
use bessemer_wire_core::v1::{
    self, CodeDependent, ListAttentionRequest, ListAttentionResponse, ListCodeDependentsRequest,
    ListCodeDependentsResponse,
};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Examinations that run at once in this process; others wait. Each reads thousands of rows, so it
/// gets a blocking thread, and the Raft log needs those too.
static EXAMINATIONS: Semaphore = Semaphore::const_new(2);

pub(super) async fn examine<T: Send + 'static>(
    cx: &Context,
    run: impl FnOnce(Examination) -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, Refusal> {
    // Outside the turn, so that a group without a leader does not delay the others.
    let examination = cx.service.examine(&cx.caller, &cx.project, cx.freshness).await?;
    let turn = tokio::time::timeout(cx.service.patience(), EXAMINATIONS.acquire()).await;
    let Ok(Ok(permit)) = turn else {
        return Err(ServiceError::NotDone(NotDone::Overloaded).into());
    };
    let found = spawn_blocking(move || {
        let _permit = permit;
        run(examination)
    });
    Ok(found.await.map_err(|_| ServiceError::NotDone(NotDone::ShuttingDown))??)
}

impl Handler for ListCodeDependentsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let all = examine(cx, move |project| project.dependents(&self.code)).await?;
        let found = all.found.into_iter();
        let dependents = found.map(|one| CodeDependent { kind: one.kind.into(), name: one.name });
        Ok(ListCodeDependentsResponse { dependents: dependents.collect(), partial: all.is_partial })
    }
}

impl Handler for ListAttentionRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = examine(cx, Examination::run).await?;
        let items = found.items.into_iter().map(shown).collect();
        Ok(ListAttentionResponse { items, partial: found.is_partial })
    }
}

fn shown(item: AttentionItem) -> v1::AttentionItem {
    let kind = match item.kind {
        AttentionKind::Quota => v1::AttentionKind::Quota,
        AttentionKind::DeadLetters => v1::AttentionKind::DeadLetters,
        AttentionKind::SubscriberFailing => v1::AttentionKind::SubscriberFailing,
        AttentionKind::TasksFailing => v1::AttentionKind::TasksFailing,
        AttentionKind::ScheduleMissed => v1::AttentionKind::ScheduleMissed,
        AttentionKind::OldMessages => v1::AttentionKind::OldMessages,
        AttentionKind::TasksWaiting => v1::AttentionKind::TasksWaiting,
        AttentionKind::CodePaused => v1::AttentionKind::CodePaused,
        AttentionKind::PushesFailed => v1::AttentionKind::PushesFailed,
        AttentionKind::BuriedMessages => v1::AttentionKind::BuriedMessages,
        AttentionKind::QueuePaused => v1::AttentionKind::QueuePaused,
        AttentionKind::MultiplyingLoop => v1::AttentionKind::MultiplyingLoop,
        AttentionKind::TaskGroupFailed => v1::AttentionKind::TaskGroupFailed,
        AttentionKind::CodeMissing => v1::AttentionKind::CodeMissing,
        AttentionKind::NodesDiffer => v1::AttentionKind::NodesDiffer,
        AttentionKind::NoWorker => v1::AttentionKind::NoWorker,
        AttentionKind::ArgumentsUnfit => v1::AttentionKind::ArgumentsUnfit,
        AttentionKind::TasksFailed => v1::AttentionKind::TasksFailed,
        AttentionKind::ScheduleSkipped => v1::AttentionKind::ScheduleSkipped,
        AttentionKind::OutboxRefused => v1::AttentionKind::OutboxRefused,
        AttentionKind::OutboxWaiting => v1::AttentionKind::OutboxWaiting,
        AttentionKind::OutboxSilent => v1::AttentionKind::OutboxSilent,
        AttentionKind::WorkerLost => v1::AttentionKind::WorkerLost,
        AttentionKind::DiskFull => v1::AttentionKind::DiskFull,
        AttentionKind::RetentionCut => v1::AttentionKind::RetentionCut,
    };
    let AttentionItem { subject, count, age, detail, error, task, version, .. } = item;
    let application = version.as_ref().map(|id| id.application().to_owned());
    let version = version.map(|id| id.name().to_owned());
    let (age_ms, task) = (age.map(|age| age.0), task.map(|id| id.to_string()));
    v1::AttentionItem {
        kind: kind.into(),
        subject,
        count,
        age_ms,
        detail,
        error,
        task,
        application,
        version,
    }
}
