//! Finds the queues that delete unconsumed messages, for the operator who upgrades the cluster.
//!
//! Invariant: the search is bounded, and says so if it has left queues out.

use bessemer_engine::{read, read_messages};
use bessemer_model::{Millis, ProjectId, QueueName};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

const LISTED_MAX: usize = 1_000;
/// Projects and queues that are read in one step.
const PAGE: u32 = 256;
const STEPS_MAX: usize = 2_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpiringQueue {
    pub project: ProjectId,
    pub queue: QueueName,
    /// `None` if its messages do not expire.
    pub expiration: Option<Millis>,
    /// It is a push queue that deletes a message after the last retry.
    pub deletes_failed: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpiringQueues {
    pub queues: Vec<ExpiringQueue>,
    pub is_partial: bool,
}

impl Service {
    /// The queues of all projects whose messages expire, or whose failed pushes are deleted. An
    /// error makes the list partial, because the upgrade before it has succeeded.
    pub async fn expiring_queues(&self, caller: &Caller) -> Result<ExpiringQueues, ServiceError> {
        caller.may_operate()?;
        let mut queues = Vec::new();
        let is_complete = self.find_expiring(&mut queues).await.unwrap_or(false);
        queues.truncate(LISTED_MAX);
        Ok(ExpiringQueues { queues, is_partial: !is_complete })
    }

    /// Returns whether it has examined every queue.
    async fn find_expiring(&self, found: &mut Vec<ExpiringQueue>) -> Result<bool, ServiceError> {
        let mut steps = 0;
        for group in self.groups.all() {
            let (view, mut previous) =
                (self.view_of(group, Freshness::Stale).await?, String::new());
            loop {
                let projects = read::list_projects(view.as_ref(), &previous, PAGE)?;
                let Some(last) = projects.last() else { break };
                previous = last.id.to_string();
                for project in projects.into_iter().filter(|project| project.usage.queues > 0) {
                    let mut next = Some(String::new());
                    while let Some(after) = next {
                        let (view, id) = (view.clone(), project.id.clone());
                        let step = move || page(view.as_ref(), &id, &after);
                        let queues;
                        (queues, next) = self.paced(&project.id, step).await??;
                        found.extend(queues);
                        steps += 1;
                        if found.len() > LISTED_MAX || steps == STEPS_MAX {
                            return Ok(false);
                        }
                    }
                }
            }
        }
        Ok(true)
    }
}

/// The expiring queues among the next `PAGE`, and the name after which to continue.
fn page(
    view: &dyn KvRead,
    project: &ProjectId,
    after: &str,
) -> Result<(Vec<ExpiringQueue>, Option<String>), ServiceError> {
    let all = read_messages::queue_infos(view, project, after, PAGE)?;
    let next = all.get(PAGE as usize - 1).map(|(name, _)| name.to_string());
    let expiring = all.into_iter().filter_map(|(queue, info)| {
        let expiration = Some(info.settings.message_life()).filter(|life| *life != Millis::NEVER);
        let push = info.settings.push;
        let deletes_failed = push.is_some_and(|it| it.error_queue.is_none() && !it.keep_failed);
        let found = ExpiringQueue { project: project.clone(), queue, expiration, deletes_failed };
        (expiration.is_some() || deletes_failed).then_some(found)
    });
    Ok((expiring.collect(), next))
}
