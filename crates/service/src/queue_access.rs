//! Permissions for what SQS and beanstalkd clients read on their way to posting or consuming.
//!
//! These clients resolve a queue's URL, read its settings and list queues before they use one, so
//! any permission for a queue lets a scoped caller describe it. The native API still needs `read`.

use bessemer_model::ScopedAction::{Consume, Manage, Post, Read};
use bessemer_model::{Permission, ProjectId, QueueName, ScopedAction};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Freshness;

/// Besides `read`, each of these lets a caller see a queue's name, settings and counts.
pub(crate) const DESCRIBING: &[ScopedAction] = &[Post, Consume, Manage];

impl Caller {
    /// Refuses unless the caller has `read` or one of `others` for the queue.
    pub(crate) fn may_inspect(
        &self,
        others: &[ScopedAction],
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.check_any(others, project, Some(queue.as_str()), freshness)
    }

    /// `may_inspect` for at least one queue. What is found must then pass `inspects`.
    pub(crate) fn may_inspect_some(
        &self,
        others: &[ScopedAction],
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.check_any(others, project, None, freshness)
    }

    /// Whether a caller that has passed `may_inspect_some` may inspect this queue.
    pub(crate) fn inspects(&self, others: &[ScopedAction], queue: &str) -> bool {
        let allows = |one: &Permission| {
            (one.action == Read || others.contains(&one.action)) && one.allows(one.action, queue)
        };
        self.permissions().is_none_or(|permissions| permissions.iter().any(allows))
    }

    /// The error is that of `read`.
    fn check_any(
        &self,
        others: &[ScopedAction],
        project: &ProjectId,
        name: Option<&str>,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        if others.iter().any(|action| self.check(*action, project, name, freshness).is_ok()) {
            return Ok(());
        }
        self.check(Read, project, name, freshness)
    }
}
