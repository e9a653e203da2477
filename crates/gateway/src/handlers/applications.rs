//! Application records: list, update, delete.

use bessemer_model::work::application::{ApplicationUpdate, OwnedResource};
use bessemer_model::{Millis, Rejection};
use bessemer_service::ApplicationView;
use bessemer_wire_core::v1::{
    Application, ApplicationResource, DeleteApplicationRequest, DeleteApplicationResponse,
    ListApplicationsRequest, ListApplicationsResponse, UpdateApplicationRequest,
    UpdateApplicationResponse,
};

use super::{Handled, Handler};
use crate::pipeline::Context;

fn resources(given: Vec<ApplicationResource>) -> Result<Vec<OwnedResource>, Rejection> {
    let all = given.into_iter();
    all.map(|one| Ok(OwnedResource { kind: one.kind.parse()?, name: one.name.into() })).collect()
}

fn shown(ApplicationView { row, resources }: ApplicationView, now: Millis) -> Application {
    let resource = |OwnedResource { kind, name }| ApplicationResource {
        kind: kind.name().into(),
        name: name.into(),
    };
    Application {
        name: row.name.into(),
        environment: row.environment.into(),
        resources: resources.into_iter().map(resource).collect(),
        holder: row.holder.into(),
        locked: row.locked_until > now,
        locked_at_ms: row.locked_at.0,
        registrations: row.registrations.into_iter().map(Into::into).collect(),
    }
}

impl Handler for ListApplicationsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.applications(&cx.caller, &cx.project, cx.freshness).await?;
        let now = cx.service.now(&cx.project);
        let applications = found.into_iter().map(|one| shown(one, now)).collect();
        let cluster_version = cx.service.version_of(&cx.project).0;
        Ok(ListApplicationsResponse { applications, cluster_version })
    }
}

impl Handler for UpdateApplicationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let update = ApplicationUpdate {
            name: self.application.into(),
            lock_id: self.lock_id.into(),
            holder: self.holder.into(),
            lock_for: Millis(self.lock_ms),
            renew: self.renew,
            environment: self.environment.map(Into::into),
            own: resources(self.own)?,
            disown: resources(self.disown)?,
            registration: self.registration.into(),
            deployment: self.deployment.map(super::deployments::report).transpose()?,
        };
        let changes = [(resources(self.resume)?, false), (resources(self.pause)?, true)];
        if update.lock_for == Millis::ZERO && changes.iter().any(|(all, _)| !all.is_empty()) {
            return Err(Rejection::setting("pause and resume need a lock. Set lock_ms").into());
        }
        cx.service.update_application(&cx.caller, &cx.project, update.clone(), cx.key()).await?;
        for (all, is_paused) in changes {
            for one in &all {
                cx.service
                    .pause_for_release(&cx.caller, &cx.project, &update, one, is_paused)
                    .await?;
            }
        }
        Ok(UpdateApplicationResponse {})
    }
}

impl Handler for DeleteApplicationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = self.application.into();
        cx.service.delete_application(&cx.caller, &cx.project, name, cx.key()).await?;
        Ok(DeleteApplicationResponse {})
    }
}
