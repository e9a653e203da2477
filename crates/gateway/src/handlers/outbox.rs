//! Takes the batched submits and the reports of applications' transactional outboxes.

use bessemer_model::Millis;
use bessemer_model::work::outbox::{KEY_PREFIX, OutboxReport, OutboxStatus};
use bessemer_service::ServiceError;
use bessemer_wire_core::v1::{
    OutboxSubmit, ReportOutboxRequest, ReportOutboxResponse, SendOutboxRowsRequest,
    SendOutboxRowsResponse,
};
use futures_util::future::join_all;

use super::new_task::{new_task, sender};
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

const SUBMITS_MAX: usize = 250;

impl Handler for SendOutboxRowsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let has_keys = self.submits.iter().all(|submit| submit.key.starts_with(KEY_PREFIX));
        if !has_keys || !(1..=SUBMITS_MAX).contains(&self.submits.len()) {
            let why = format!(
                "submits needs 1 to {SUBMITS_MAX} items, whose keys start with {KEY_PREFIX}"
            );
            return Err(Refusal::Bad(why));
        }
        let (quota, mut valid) = (cx.service.quota(&cx.project)?, Vec::new());
        for OutboxSubmit { key, tasks, outbox } in self.submits {
            let tasks: Result<Vec<_>, _> =
                tasks.into_iter().map(|it| new_task(it, &quota)).collect();
            valid.extend(tasks.ok().map(|tasks| (key, tasks, sender(&cx.caller, outbox))));
        }
        let results = join_all(valid.into_iter().map(|(key, tasks, caller)| async move {
            cx.service.submit_each(&caller, &cx.project, tasks, Some(&key)).await.map(|_| key)
        }));
        let mut results = results.await;
        // If the caller may submit none of them, the request itself is refused.
        if results.iter().all(|result| matches!(result, Err(ServiceError::Forbidden(_))))
            && let Some(Err(error)) = results.pop()
        {
            return Err(error.into());
        }
        Ok(SendOutboxRowsResponse { applied: results.into_iter().flatten().collect() })
    }
}

impl Handler for ReportOutboxRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let status = self.status.map(|status| OutboxStatus {
            name: status.name.into(),
            waiting: status.waiting,
            refused: status.refused,
            oldest_age: Millis(status.oldest_age_ms),
            error: status.error.into(),
            is_continuous: status.continuous,
        });
        let deleted_keys = self.deleted_keys.into_iter().map(Box::from).collect();
        cx.service
            .report_outbox(&cx.caller, &cx.project, OutboxReport { deleted_keys, status })
            .await?;
        Ok(ReportOutboxResponse {})
    }
}
