//! Retrying and cancelling several tasks in one request.

use bessemer_model::work::EarlyId;
use bessemer_model::{PoolName, TaskId};
use bessemer_service::{BulkAction, RetryOptions};
use bessemer_wire_core::v1::{BulkCancelTasksRequest, BulkRetryTasksRequest, BulkTasksResponse};

use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

pub(super) async fn task_ids(cx: &Context, tasks: &[String]) -> Result<Vec<TaskId>, Refusal> {
    let (count, max) = (tasks.len(), BulkAction::TASKS_MAX);
    if !(1..=max).contains(&count) {
        return Err(Refusal::Bad(format!("tasks has {count} ids; it must have 1 to {max}")));
    }
    let mut ids = Vec::new();
    for (index, id) in tasks.iter().enumerate() {
        if id.parse::<TaskId>().is_err() && id.parse::<EarlyId>().is_err() {
            return Err(Refusal::Bad(format!("tasks[{index}] is not a task id")));
        }
        ids.push(cx.task_id(id).await?);
    }
    Ok(ids)
}

async fn change(
    cx: &Context,
    tasks: &[String],
    action: BulkAction,
) -> Result<BulkTasksResponse, Refusal> {
    let ids = task_ids(cx, tasks).await?;
    let outcome = cx.service.change_tasks(&cx.caller, &cx.project, ids, &action).await?;
    Ok(BulkTasksResponse {
        changed: outcome.changed.len() as u32,
        skipped: outcome.skipped,
        early: outcome.early,
        remaining: outcome.remaining.iter().map(TaskId::to_string).collect(),
    })
}

impl Handler for BulkRetryTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let pool = Some(self.pool).filter(|pool| !pool.is_empty()).map(PoolName::new);
        let options = RetryOptions {
            pool,
            keeps_due: self.keep_due,
            fresh: self.fresh,
            ..Default::default()
        };
        change(cx, &self.tasks, BulkAction::Retry(options)).await
    }
}

impl Handler for BulkCancelTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        change(cx, &self.tasks, BulkAction::Cancel { keep_running: self.keep_running }).await
    }
}
