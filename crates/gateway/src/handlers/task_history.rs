//! How far back the task history reaches, and the deletion of finished tasks.

use bessemer_model::TaskId;
use bessemer_service::{BulkAction, FunctionHistory, Retained};
use bessemer_wire_core::v1::{
    self, BulkDeleteTasksRequest, BulkDeleteTasksResponse, DeleteTaskRequest, DeleteTaskResponse,
    GetTaskHistoryRequest, KeptTask, RetainedTasks, TaskHistory,
};

use super::task_bulk::task_ids;
use super::{Handled, Handler};
use crate::pipeline::Context;

fn retained(kept: Retained) -> Option<RetainedTasks> {
    Some(RetainedTasks {
        tasks: kept.tasks,
        bytes: kept.bytes,
        retention_ms: kept.retention.0,
        oldest_ended_at_ms: kept.oldest_at.map(|at| at.0),
        cut_to_ms: kept.cut_to.map(|age| age.0),
    })
}

impl Handler for GetTaskHistoryRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.task_history(&cx.caller, &cx.project, cx.freshness).await?;
        let shown = |FunctionHistory { name, successes, failures, .. }| v1::FunctionHistory {
            code: name.to_string(),
            successes: retained(successes),
            failures: retained(failures),
        };
        Ok(TaskHistory { functions: found.into_iter().map(shown).collect() })
    }
}

impl Handler for DeleteTaskRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service
            .delete_task(&cx.caller, &cx.project, cx.task_id(&self.task).await?, cx.key())
            .await?;
        Ok(DeleteTaskResponse {})
    }
}

impl Handler for BulkDeleteTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let ids = task_ids(cx, &self.tasks).await?;
        let action = BulkAction::Delete { cancels: self.cancel };
        let outcome = cx.service.change_tasks(&cx.caller, &cx.project, ids, &action).await?;
        let kept = outcome.kept.iter();
        Ok(BulkDeleteTasksResponse {
            deleted: outcome.changed.len() as u32,
            missing: outcome.skipped,
            kept: kept
                .map(|(task, why)| KeptTask { task: task.to_string(), reason: why.to_string() })
                .collect(),
            remaining: outcome.remaining.iter().map(TaskId::to_string).collect(),
        })
    }
}
