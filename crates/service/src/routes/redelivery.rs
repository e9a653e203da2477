//! Retries the job of a signed request that is delivered again after that job has failed for good.
//!
//! Invariant: each failed try gets one retry, however many redeliveries arrive at once.

use bessemer_engine::{Fault, read, read_work};
use bessemer_model::limits::{GENERATED_KEY_PREFIX, TASK_RETRIES_MAX};
use bessemer_model::work::{CodeRef, End, TaskState};
use bessemer_model::{ProjectId, RetryKey, TaskId};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;
use crate::work::RetryOptions;

impl Service {
    /// Call it before the request with `key` is proposed, so that a first delivery finds no job.
    /// `find_route` has made this node's state current. Refuses as a manual retry does.
    pub(super) async fn retry_failed_delivery(
        &self,
        project: &ProjectId,
        key: &RetryKey,
    ) -> Result<(), ServiceError> {
        let Some(task) = self.look(project, |rows| failed_try(rows, project, &key.key))? else {
            return Ok(());
        };
        let (key, options) =
            (format!("{GENERATED_KEY_PREFIX}{}/{task}", key.key), RetryOptions::default());
        self.retry_task(Caller::admin(), project, task, options, Some(&key)).await.map(drop)
    }
}

/// The last try of the key's job, if it has failed and may run again.
fn failed_try(rows: &dyn KvRead, project: &ProjectId, key: &str) -> Result<Option<TaskId>, Fault> {
    let mut next = read::submitted_under(rows, project, key)?;
    for _ in 0..=TASK_RETRIES_MAX {
        let task = next.map(|id| read_work::task(rows, project, id)).transpose()?.flatten();
        let Some(task) = task else { break };
        if !matches!(task.state, TaskState::Ended(End::Error | End::TimedOut)) {
            break;
        }
        next = task.again;
        if next.is_none() {
            // Senders redeliver by themselves, and for such a job a second run is worse than none.
            let code = read_work::code(rows, project, &CodeRef::Id(task.code))?;
            return Ok(code.filter(|it| !it.settings.scheduling.at_most_once).map(|_| task.id));
        }
    }
    Ok(None)
}
