//! The audit record of a bulk action on tasks, which says what the action changed.

use bessemer_model::ProjectId;

use super::{Change, Pending, events};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;
use crate::work::BulkOutcome;

impl Service {
    /// As `audited_in`, with the number and ids of the changed tasks. A request that changed
    /// nothing and did not fail is not recorded, so that it displaces no other record.
    pub(crate) async fn audited_tasks(
        &self,
        project: &ProjectId,
        caller: &Caller,
        change: Change,
        work: impl Future<Output = Result<BulkOutcome, ServiceError>>,
    ) -> Result<BulkOutcome, ServiceError> {
        let mut pending = Pending { service: self, project, caller, change: Some(change) };
        let result = work.await;
        let change = pending.change.take().expect("only its drop takes it");
        match &result {
            Ok(BulkOutcome { changed, .. }) if !changed.is_empty() => {
                let change =
                    change.with("changed", Some(changed.len())).with_list("tasks", changed);
                self.write_audit(project, events(caller, &[change], "ok")).await;
            }
            Err(error) if !error.is_transient() => {
                self.audit_failure(caller, project, &[change], error.code()).await;
            }
            Ok(_) | Err(_) => {}
        }
        result
    }
}
