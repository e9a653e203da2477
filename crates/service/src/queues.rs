//! Queues: create or change, look, list, delete.

use bessemer_engine::read;
use bessemer_model::{
    Command, Outcome, ProjectId, QueueName, QueuePatch, QueueSettings, Rejection, ScopedAction,
};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::listing::visible;
use crate::service::{Freshness, Service, mismatched, project_missing};
use crate::subscribers::redact_settings;
use crate::work::Page;

/// A queue as it is looked at: settings and counts.
pub use bessemer_engine::read::QueueInfo as QueueView;

/// A page of queue names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListQueues {
    /// Names strictly greater than this, in byte order; empty begins at the first.
    pub previous: String,
    /// Names that begin with this; empty takes all.
    pub prefix: String,
    /// 1..=100; the door checks.
    pub per_page: u32,
}

impl Service {
    /// Creates the queue or changes the given settings of it. Tells whether it was created.
    pub async fn put_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        patch: QueuePatch,
        key: Option<&str>,
    ) -> Result<(QueueSettings, bool), ServiceError> {
        let command = Command::PutQueue { queue, patch };
        match self.propose_settings(caller, project, command, key).await? {
            Outcome::QueuePut { settings, created } => Ok((settings, created)),
            _ => mismatched("PutQueue"),
        }
    }

    /// The settings that a change would start from, for a caller who may manage the queue but may
    /// lack the read permission. `None` if the queue is missing.
    pub async fn current_settings(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
    ) -> Result<Option<QueueSettings>, ServiceError> {
        let allowed = caller.may_do(ScopedAction::Manage, project, queue.as_str());
        self.audit_if_denied(caller, project, "put_queue", queue, allowed).await?;
        self.catch_up_for(project, Freshness::Current).await?;
        let found = self.look(project, |rows| read::queue_info(rows, project, queue))?;
        Ok(found.map(|found| found.settings))
    }

    /// For a request that names the type `pull`. Rejects a push queue: `QueueTypeFixed`.
    pub async fn check_not_push(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
    ) -> Result<(), ServiceError> {
        let current = self.current_settings(caller, project, queue).await?;
        match current.and_then(|settings| settings.push) {
            Some(push) => {
                Err(Rejection::QueueTypeFixed { queue: queue.clone(), kind: push.kind.name() }
                    .into())
            }
            None => Ok(()),
        }
    }

    /// Whether a request with this idempotency key was applied, as far as this node knows.
    pub(crate) fn is_retry(
        &self,
        project: &ProjectId,
        key: Option<&str>,
    ) -> Result<bool, ServiceError> {
        let Some(key) = key else { return Ok(false) };
        Ok(self.look(project, |rows| read::retry_key_known(rows, project, key))?)
    }

    /// Deletes the queue with all its messages. Needs the owner role, or `manage`.
    pub async fn delete_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        match self.propose(caller, project, Command::DeleteQueue { queue }, key).await? {
            Outcome::QueueDeleted => Ok(()),
            _ => mismatched("DeleteQueue"),
        }
    }

    /// The queue's settings and counts. Subscribers' credentials need the right to manage it.
    pub async fn queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<QueueView, ServiceError> {
        caller.may_read_named(project, queue.as_str(), freshness)?;
        let mut found = self.find_queue(project, queue, freshness).await?;
        redact_settings(caller, project, queue, &mut found.settings);
        Ok(found)
    }

    /// `queue`, for a caller that was authorized already.
    pub(crate) async fn find_queue(
        &self,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<QueueView, ServiceError> {
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let found = read::queue_info(view.as_ref(), project, queue)?;
        Ok(found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?)
    }

    /// A page of the project's queue names, ascending in byte order.
    pub async fn list_queues(
        &self,
        caller: &Caller,
        project: &ProjectId,
        page: &ListQueues,
        freshness: Freshness,
    ) -> Result<Vec<QueueName>, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let ListQueues { previous, prefix, per_page } = page;
        let page = Page { after: Some(previous.clone()), skip: 0, count: *per_page as usize };
        let list = |page: &Page<String>| {
            let previous = page.after.as_deref().unwrap_or_default();
            read::list_queues(view.as_ref(), project, previous, prefix, page.count as u32)
        };
        Ok(visible(caller, &page, list, |name| (name.to_string(), name.as_str()))?)
    }

    /// Refuses with `ProjectMissing` as the log would.
    pub(crate) fn project_exists(
        &self,
        view: &dyn KvRead,
        project: &ProjectId,
    ) -> Result<(), ServiceError> {
        match read::project(view, project)? {
            Some(_) => Ok(()),
            None => Err(project_missing(project)),
        }
    }
}
