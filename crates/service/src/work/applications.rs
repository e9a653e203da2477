//! Application records: list, update, delete, and who may own a resource.

use bessemer_engine::read_applications::{self, ApplicationView};
use bessemer_engine::read_work;
use bessemer_model::ScopedAction::{Deploy, Manage};
use bessemer_model::audit::bounded;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::{ProjectId, WorkCommand};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::command_access::may_manage_routes;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

impl Service {
    /// The applications whose names the caller may read, by name.
    pub async fn applications(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Vec<ApplicationView>, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let mut all = read_applications::list(view.as_ref(), project)?;
        all.retain(|one| caller.sees(&one.row.name));
        Ok(all)
    }

    /// Refuses as `WorkCommand::UpdateApplication`.
    pub async fn update_application(
        &self,
        caller: &Caller,
        project: &ProjectId,
        mut update: ApplicationUpdate,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        if let Some(report) = &mut update.deployment {
            let (actor, name) = caller.actor();
            (report.actor, report.actor_name) = (bounded(&actor), bounded(name));
            report.truncate();
        }
        // Bounds the lookups of the authorization.
        update.check()?;
        self.do_work(caller, project, WorkCommand::UpdateApplication(update.into()), key).await
    }

    /// Refuses as `WorkCommand::DeleteApplication`.
    pub async fn delete_application(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: Box<str>,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.do_work(caller, project, WorkCommand::DeleteApplication { name }, key).await
    }

    /// Somebody else's `deploy --prune` deletes what the application owns, so a scoped caller may
    /// add only what it could delete itself.
    pub(crate) async fn authorize_application(
        &self,
        caller: &Caller,
        project: &ProjectId,
        update: &ApplicationUpdate,
    ) -> Result<(), ServiceError> {
        caller.may_do(Deploy, project, &update.name)?;
        if caller.permissions().is_none() || update.own.is_empty() {
            return Ok(());
        }
        let view = self.view(project, Freshness::Current).await?;
        update.own.iter().try_for_each(|one| may_own(caller, project, view.as_ref(), one))
    }
}

fn may_own(
    caller: &Caller,
    project: &ProjectId,
    view: &dyn KvRead,
    OwnedResource { kind, name }: &OwnedResource,
) -> Result<(), ServiceError> {
    let may_manage = |queue| caller.check(Manage, project, queue, Freshness::Current);
    match kind {
        ResourceKind::Code => caller.may_do(Deploy, project, name),
        // Any slash may be the one that ends the queue's name.
        ResourceKind::Subscriber if name.contains('/') => {
            name.match_indices('/').try_for_each(|(at, _)| may_manage(Some(&name[..at])))
        }
        ResourceKind::Queue | ResourceKind::Subscriber => may_manage(Some(&**name)),
        // It only lets a release resume what that release declares.
        ResourceKind::Pause => Ok(()),
        ResourceKind::Route => may_manage_routes(caller, project),
        ResourceKind::Schedule => {
            let id = read_work::named_schedule(view, project, name)?;
            let found = id.map(|id| read_work::schedule(view, project, id)).transpose()?.flatten();
            let Some(found) = found.filter(|one| !one.over) else { return may_manage(None) };
            caller.check_found(Manage, project, found.asked.task.code.as_str(), Freshness::Current)
        }
    }
}
