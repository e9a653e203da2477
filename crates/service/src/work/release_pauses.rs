//! Pauses the triggers that a release no longer declares, and resumes them.
//!
//! Invariant: an application owns a pause before it begins and until it has ended, so a repeated
//! request finishes an interrupted one.

use std::collections::BTreeMap;

use bessemer_engine::{Fault, read, read_routing, read_work};
use bessemer_model::push::{PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::route::Route;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::{
    Command, Millis, ProjectId, QueueCommand, QueueName, QueuePatch, RoutingCommand, WorkCommand,
};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

impl Service {
    /// Pauses or resumes a resource under the application's `lock`, which it renews. It does nothing
    /// to a resource that is missing or creates no work.
    ///
    /// Refuses as `WorkCommand::UpdateApplication`, and as the command that changes the resource.
    pub async fn pause_for_release(
        &self,
        caller: &Caller,
        project: &ProjectId,
        lock: &ApplicationUpdate,
        resource: &OwnedResource,
        is_paused: bool,
    ) -> Result<(), ServiceError> {
        let ApplicationUpdate { name, lock_id, lock_for, .. } = lock.clone();
        let lock = ApplicationUpdate { name, lock_id, lock_for, renew: true, ..Default::default() };
        let view = self.view(project, Freshness::Current).await?;
        let command = pause_command(view.as_ref(), project, resource, is_paused, &BTreeMap::new())?;
        let own = Vec::from_iter(resource.pause().filter(|_| is_paused && command.is_some()));
        self.update_application(caller, project, ApplicationUpdate { own, ..lock.clone() }, None)
            .await?;
        if let Some(command) = command {
            self.propose(caller, project, command, None).await?;
        }
        if let Some(pause) = resource.pause().filter(|_| !is_paused) {
            let update = ApplicationUpdate { disown: vec![pause], ..lock };
            self.update_application(caller, project, update, None).await?;
        }
        Ok(())
    }
}

/// `None` if the resource is missing, is in that state already, or needs no pause because it
/// creates no work. `planned` has the states that other resources are about to get.
pub(super) fn pause_command(
    view: &dyn KvRead,
    project: &ProjectId,
    OwnedResource { kind, name }: &OwnedResource,
    is_paused: bool,
    planned: &BTreeMap<OwnedResource, bool>,
) -> Result<Option<Command>, Fault> {
    Ok(match kind {
        ResourceKind::Code | ResourceKind::Pause => None,
        ResourceKind::Schedule => {
            let id = read_work::named_schedule(view, project, name)?;
            let found = id.map(|id| read_work::schedule(view, project, id)).transpose()?.flatten();
            let found = found.filter(|it| !it.over && it.paused != is_paused);
            found.map(|it| {
                Command::Work(WorkCommand::PauseSchedule { schedule: it.id, paused: is_paused })
            })
        }
        ResourceKind::Route => {
            let is_it = |it: &Route| **name == format!("{} {}", it.key.method, it.key.path);
            let found = read_routing::routes(view, project)?.into_iter().find(is_it);
            let changed =
                found.filter(|it| it.is_paused != is_paused).map(|it| Route { is_paused, ..it });
            changed.map(|route| Command::Routing(RoutingCommand::PutRoute(Box::new(route))))
        }
        ResourceKind::Queue => {
            let queue = QueueName::new(&**name);
            let settings = read::queue_info(view, project, &queue)?.map(|it| it.settings);
            let changes = settings.is_some_and(|it| match it.options.pause {
                Some(_) => !is_paused,
                None => is_paused && (it.worker.is_some() || it.push.is_some()),
            });
            let length = if is_paused { Millis::NEVER } else { Millis::ZERO };
            changes.then_some(Command::Queue(QueueCommand::Pause {
                queue,
                length,
                must_exist: true,
            }))
        }
        ResourceKind::Subscriber => {
            let Some((queue, name)) = name.rsplit_once('/') else { return Ok(None) };
            let queue = QueueName::new(queue);
            let push = read::queue_info(view, project, &queue)?.and_then(|it| it.settings.push);
            let all = || push.iter().flat_map(|push| &push.subscribers).map(|(_, one)| one);
            // Without an active subscriber, new messages would reach nobody.
            let will_be_paused = |it: &Subscriber| {
                let id = OwnedResource { kind: *kind, name: format!("{queue}/{}", it.name).into() };
                *it.name == *name || planned.get(&id).copied().unwrap_or(it.is_paused)
            };
            let is_last = is_paused && all().all(will_be_paused);
            let found = all().find(|it| *it.name == *name && it.is_paused != is_paused && !is_last);
            found.map(|found| {
                let changed =
                    SubscribersPatch::Add(vec![Subscriber { is_paused, ..found.clone() }]);
                let push = Box::new(PushPatch { subscribers: Some(changed), ..Default::default() });
                let patch = QueuePatch { push: Some(push), must_exist: true, ..Default::default() };
                Command::PutQueue { queue, patch }
            })
        }
    })
}
