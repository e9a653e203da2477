//! Checks where a queue's settings send its messages: subscriber URLs, tokens for other projects,
//! and loops that pass through other projects.
//!
//! Not here: loops within a project, which the engine rejects atomically. The search here reads
//! this node's state, so it can miss a loop that two concurrent requests create.

use bessemer_model::work::NewTask;
use std::collections::BTreeSet;

use bessemer_engine::read;
use bessemer_model::limits::{DOWNSTREAM_MAX, SUBSCRIBERS_MAX};
use bessemer_model::message::shortened;
use bessemer_model::push::{Destination, Subscriber, SubscribersPatch};
use bessemer_model::{
    AuditClass, Command, Outcome, ProjectId, QueueName, QueuePatch, Rejection, ScopedAction,
};

use crate::audit::Change;
use crate::caller::Caller;
use crate::command_access::may_send;
use crate::failure::ServiceError;
use crate::push::url::{self, Target};
use crate::service::{Freshness, Service};

/// A queue of any project.
type QueueRef = (ProjectId, QueueName);

/// What the subscriber's URL has `named`, with the options that the request has put into `local`.
fn with_options(
    named: Option<Destination>,
    subscriber: &Subscriber,
) -> Result<Option<Destination>, Rejection> {
    match (named, subscriber.local.as_ref().and_then(Destination::task)) {
        (named, None) => Ok(named),
        (Some(Destination::Code(named)), Some(given)) => {
            let pool = if named.pool.is_inherited() { given.pool.clone() } else { named.pool };
            Ok(Some(Destination::Code(Box::new(NewTask {
                code: named.code,
                pool,
                ..given.clone()
            }))))
        }
        (_, Some(_)) => Err(Rejection::setting(format!(
            "Subscriber {:?} has a task, so its URL must be ironworker:///CODE",
            shortened(&subscriber.name)
        ))),
    }
}

impl Service {
    /// `propose` for a command that may contain `PutQueue`. It fills in `Subscriber::local`.
    pub(crate) async fn propose_settings(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut command: Command,
        key: Option<&str>,
    ) -> Result<Outcome, ServiceError> {
        let commands = match &mut command {
            Command::Transaction { commands } => commands.as_mut_slice(),
            single => std::slice::from_mut(single),
        };
        for one in commands {
            let Command::PutQueue { queue, patch } = one else { continue };
            if !patch.needs_version_2() {
                continue;
            }
            let checked = Box::pin(self.check_targets(caller, project, queue, patch)).await;
            if let Err(error @ (ServiceError::Forbidden(_) | ServiceError::Rejected(_))) = &checked
            {
                // Without the subscribers: in a malformed URL, a password can look like the host.
                let changes = [Change::new(AuditClass::Resources, "put_queue", queue)];
                Box::pin(self.audit_failure(caller, project, &changes, error.code())).await;
            }
            checked?;
        }
        self.propose(caller, project, command, key).await
    }

    async fn check_targets(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        patch: &mut QueuePatch,
    ) -> Result<(), ServiceError> {
        caller.may_do(ScopedAction::Manage, project, queue.as_str())?;
        if let Some(SubscribersPatch::Add(given) | SubscribersPatch::Replace(given)) =
            patch.push.as_mut().and_then(|push| push.subscribers.as_mut())
        {
            // Before the engine's own check, because each token costs a lookup.
            if given.len() > SUBSCRIBERS_MAX {
                let why = format!("A queue has at most {SUBSCRIBERS_MAX} subscribers");
                return Err(Rejection::setting(why).into());
            }
            for subscriber in given {
                let named = self.resolve(project, subscriber).await?;
                subscriber.local = with_options(named, subscriber)?;
            }
        }
        let subscribers = patch.push.iter().flat_map(|push| push.given());
        let error_queue = patch.push.iter().flat_map(|push| &push.error_queue);
        let alerts = patch.alerts.iter().flat_map(|alerts| alerts.given()).map(|rule| &rule.queue);
        let targets = self.queues_among(project, subscribers, error_queue.chain(alerts))?;
        if targets.is_empty() {
            return Ok(());
        }
        self.catch_up_for(project, Freshness::Current).await?;
        self.check_no_loop((project.clone(), queue.clone()), targets)
    }

    /// What the subscriber's URL names in the queue's own project, if anything.
    async fn resolve(
        &self,
        own: &ProjectId,
        subscriber: &Subscriber,
    ) -> Result<Option<Destination>, ServiceError> {
        let invalid = |why: &dyn std::fmt::Display| {
            let name = shortened(&subscriber.name);
            ServiceError::from(Rejection::setting(format!("Subscriber {name:?}: {why}")))
        };
        let target = url::parse(own, &subscriber.url).map_err(|why| invalid(&why))?;
        if let Target::Remote { host, project, .. } = &target
            && self.is_own_host(host)
        {
            self.catch_up_for(project, Freshness::Current).await?;
        }
        let (project, token, destination) = match self.localize(target)? {
            Target::Http | Target::Remote { .. } => return Ok(None),
            _ if subscriber.signing_secret.is_some() => {
                return Err(invalid(
                    &"It has a signing_secret, but its URL is in this cluster, so there is no HTTP \
                      request to sign. Remove it with an empty signing_secret in /v1, or with \
                      `bessemer queue subscriber add --replace`",
                ));
            }
            Target::Local(destination) => return Ok(Some(destination)),
            Target::Project { project, token, destination } => (project, token, destination),
        };
        let allowed = async {
            let bearer = self.authenticate(Some(&token)).await?;
            may_send(&bearer, &project, &destination)?;
            self.project_exists(self.view(&project, Freshness::Current).await?.as_ref(), &project)
        };
        match allowed.await {
            Ok(()) => Ok(None),
            Err(ServiceError::Unauthorized) => Err(invalid(
                &"The token in its URL is unknown, expired or revoked. Use a token of the target \
                  project",
            )),
            Err(ServiceError::Forbidden(denial)) => {
                Err(invalid(&format!("The token in its URL cannot deliver there. {denial}")))
            }
            Err(ServiceError::Rejected(rejection)) => Err(invalid(&rejection)),
            Err(error) => Err(error),
        }
    }

    /// A breadth-first search from `targets` for a way back to `start` through another project.
    fn check_no_loop(&self, start: QueueRef, targets: Vec<QueueRef>) -> Result<(), ServiceError> {
        // Each queue with the index of the one from which it was first reached.
        let mut reached: Vec<(QueueRef, usize)> = vec![(start.clone(), 0)];
        let (mut seen, mut targets, mut at) = (BTreeSet::new(), targets, 0);
        loop {
            for target in targets {
                if target == start {
                    // Without another project on the way, the engine decides.
                    let Some(path) = path_abroad(&reached, at) else { continue };
                    return Err(Rejection::DeliveryLoop { path }.into());
                }
                if seen.insert(target.clone()) {
                    reached.push((target, at));
                }
            }
            if seen.len() > DOWNSTREAM_MAX {
                let why = format!(
                    "More than {DOWNSTREAM_MAX} queues could be reached from queue {}. Use fewer \
                     queues as subscribers",
                    start.1
                );
                return Err(Rejection::setting(why).into());
            }
            at += 1;
            let Some((next, _)) = reached.get(at) else { return Ok(()) };
            targets = self.targets_of(next)?;
        }
    }

    /// The queues to which a queue sends messages now.
    fn targets_of(&self, (project, queue): &QueueRef) -> Result<Vec<QueueRef>, ServiceError> {
        let found = self.look(project, |rows| read::queue_info(rows, project, queue))?;
        let Some(settings) = found.map(|found| found.settings) else { return Ok(Vec::new()) };
        let subscribers = settings.push.iter().flat_map(|push| &push.subscribers);
        let error_queue = settings.push.iter().flat_map(|push| &push.error_queue);
        let alerts = settings.alerts.iter().map(|alert| &alert.rule.queue);
        self.queues_among(project, subscribers.map(|(_, one)| one), error_queue.chain(alerts))
    }

    /// The queues of this cluster that `subscribers` name, and the `others` of `project`.
    fn queues_among<'a>(
        &self,
        project: &ProjectId,
        subscribers: impl Iterator<Item = &'a Subscriber>,
        others: impl Iterator<Item = &'a QueueName>,
    ) -> Result<Vec<QueueRef>, ServiceError> {
        let mut queues = Vec::new();
        for target in subscribers.filter_map(|one| url::parse(project, &one.url).ok()) {
            match self.localize(target)? {
                Target::Local(Destination::Queue(queue)) => queues.push((project.clone(), queue)),
                Target::Project { project, destination: Destination::Queue(queue), .. } => {
                    queues.push((project, queue));
                }
                _ => {}
            }
        }
        queues.extend(others.map(|queue| (project.clone(), queue.clone())));
        Ok(queues)
    }

    /// Turns `Remote` into `Project` if its host is this cluster and its project exists here.
    pub(crate) fn localize(&self, target: Target) -> Result<Target, ServiceError> {
        match target {
            Target::Remote { host, project, token, destination, .. }
                if self.is_own_host(&host)
                    && self.look(&project, |rows| read::project(rows, &project))?.is_some() =>
            {
                Ok(Target::Project { project, token, destination })
            }
            target => Ok(target),
        }
    }

    fn is_own_host(&self, host: &str) -> bool {
        let mut members = self.statuses().take(1).flat_map(|status| status.members);
        self.public_url.get().is_some_and(|own| url::is_host_of(host, own))
            || members.any(|member| url::is_host_of(host, &member.http_address))
    }
}

/// The loop from the first queue to the one at `last` and back, if it leaves the project. It does
/// not name the queues of other projects, which the caller may not read.
fn path_abroad(reached: &[(QueueRef, usize)], last: usize) -> Option<Vec<Box<str>>> {
    let ((own, first), _) = &reached[0];
    let (mut path, mut is_abroad) = (vec![Box::from(first.as_str())], false);
    for at in std::iter::successors(Some(last), |at| (*at > 0).then(|| reached[*at].1)) {
        let ((project, queue), _) = &reached[at];
        is_abroad |= project != own;
        path.push(if project == own { queue.as_str() } else { "(another project)" }.into());
    }
    path.reverse();
    path.dedup();
    is_abroad.then_some(path)
}
