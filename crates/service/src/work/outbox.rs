//! Takes the reports of applications' transactional outboxes.

use bessemer_model::work::outbox::{ERROR_BYTES_MAX, OutboxReport};
use bessemer_model::{ProjectId, Rejection, WorkCommand};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;

impl Service {
    /// Cuts the status's error to its limit. A repeated report changes nothing, so it needs no key.
    pub async fn report_outbox(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut report: OutboxReport,
    ) -> Result<(), ServiceError> {
        if let Some(status) = &mut report.status {
            let ends = (0..=ERROR_BYTES_MAX.min(status.error.len())).rev();
            status.error =
                ends.into_iter().find_map(|end| status.error.get(..end)).unwrap_or_default().into();
        }
        report.check().map_err(|why| Rejection::SettingInvalid { why: why.into() })?;
        self.do_work(caller, project, WorkCommand::ReportOutbox(Box::new(report)), None).await
    }
}
